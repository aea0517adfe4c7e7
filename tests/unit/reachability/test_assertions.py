"""Each way round an ACL breaks an assertion, and the error says by which packet and which line."""

import pytest

from tests.support.samples.asserted_shop import SHOP, WITHOUT_ASSERTIONS, edited, errors_in
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.view import find_unmet_expectations
from vswitchctl.reachability import work
from vswitchctl.topology import TopologyBuilder
from vswitchctl.topology.load import load_text

RULE = "    - {direction: in, action: allow, from: {network: app}, protocol: tcp, ports: 5432}\n"
ROUTER = "edge: {networks: [web, app, db]}"
BRIDGE = "  br0: {kind: bridge}\n"
DB = "db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}"
DENY_WEB = (
    RULE,
    "    - {direction: in, action: deny, from: {network: web}}\n    - {direction: in, action: allow}\n",
)
WAN = (
    (DB, DB + "\n  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}"),
    (BRIDGE, BRIDGE + "  up: {kind: uplink, bridge: br0, interface: eno1, network: wan}\n"),
)
NAT = "outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]"


def with_rule(keys):
    return RULE, RULE + f"    - {{direction: in, action: allow, {keys}}}\n"


def with_router(keys):
    return ROUTER, f"edge: {{networks: [web, app, db], {keys}}}"


def with_node(text):
    return BRIDGE, f"{BRIDGE}  {text}\n"


def with_groups(text):
    return "libvirt: true", f"libvirt: true, portgroups: {text}"


def asserting(kind, keys, *replacements):
    return errors_in(edited(*replacements, text=WITHOUT_ASSERTIONS) + f"expect: {{{kind}: {{{keys}}}}}\n")


def test_the_error_names_the_assertion_a_packet_and_the_deciding_rule():
    assert errors_in(SHOP) == []
    assert errors_in(edited(with_rule("from: 10.0.0.0/8, protocol: tcp, ports: 22"))) == [
        "shop.yaml:19: error: expect.never[0]: the assertion 'never from network web to network db' is "
        "broken: web1:eth0 reaches db1:eth0 with TCP from 10.1.0.9 to 10.2.0.9 port 22, because rule 2 of "
        "ACL 'db' allows the packet (shop.yaml:16), and router 'edge' forwards it (shop.yaml:7); block the "
        "packet with an ACL, or change the assertion"
    ]


WAYS_ROUND = {
    "an address that only a future VM can get": (
        [with_rule("from: 10.1.0.16/28")],
        "a VM in port group web/default reaches db1:eth0 with TCP from 10.1.0.16 to",
    ),
    "an address that a VM keeps from an earlier range": (
        [with_rule("from: 10.1.0.16/28"), ("libvirt: true", "libvirt: true, range: 10.1.0.100-10.1.0.199")],
        "If no VM may have 10.1.0.16, list it under 'reserved'",
    ),
    "a name that any VM can take": (
        [with_rule("from: {interface: web/admin}")],
        "VM web/admin in port group",
    ),
    "a port group without an ACL": (
        [(DB, DB.replace("}", ", libvirt: true, portgroups: {default: {}, safe: {acls: db}}}"))],
        "reaches a VM in port group db/default with TCP from 10.1.0.9 to 10.2.0.2 port 80, because no ACL",
    ),
    "a port group without port security": (
        [with_groups("{open: {port_security: false}}")],
        "a VM in port group web/open reaches db1:eth0 with TCP from 10.3.0.1",
    ),
    "an allowed address": ([with_groups("{vip: {allowed: {ip: 10.3.0.77}}}")], "TCP from 10.3.0.77 to"),
    "a trunk": (
        [
            with_groups("{fw: {trunk: all}}"),
            (DB, DB.replace("}", ", vlan: 12}")),
            ("web: {", "web: {vlan: 11, "),
            ("app: {s", "app: {vlan: 13, s"),
        ],
        "a VM in port group web/fw (on its VLAN of network ",
    ),
    "audit mode": ([("acls: db}", "acls: db, audit: true}")], "db1:eth0 is in audit mode (shop.yaml:12)"),
    "an automatic address": (
        [with_node("db2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: auto}}}")],
        "reaches db2:eth0",
    ),
    "a host port": (
        [
            with_node(
                "me: {kind: host-port, bridge: br0, interfaces: {web0: {network: web, ip: 10.1.0.2/24}}}"
            ),
            with_rule("from: 10.1.0.2"),
        ],
        "me:web0 reaches db1:eth0",
    ),
    "a system on the LAN": (
        [
            with_node("lan: {kind: uplink, bridge: br0, interface: eno1, network: web}"),
            ("gateway: 10.1.0.1", "gateway: 10.1.0.1, range: 10.1.0.2-10.1.0.254"),
        ],
        "a system behind lan reaches db1:eth0 with TCP from 10.3.0.1",
    ),
    "a floating IP": (
        [with_rule("from: outside"), *WAN, with_router(NAT + ", floating: {198.51.100.11: db1}")],
        "from 10.1.0.9 to 198.51.100.11 port 80 (after NAT from 198.51.100.10 to 10.2.0.9 port 80)",
    ),
    "one target of a load balancer": (
        [
            with_rule("from: outside"),
            *WAN,
            with_router(NAT + ', forwards: {port: 2222, to: ["app1:22", "db1:22"]}'),
        ],
        "to 198.51.100.10 port 2222 (after NAT from 198.51.100.10 to 10.2.0.9 port 22)",
    ),
    "a forward of another router on the exit host": (
        [
            with_rule("from: outside"),
            (
                ROUTER,
                "a: {networks: web, through_host: true}\n"
                "  b: {networks: [app, db], through_host: true, forwards: {port: 22, to: db1}}",
            ),
        ],
        "TCP from 10.1.0.9 to the exit host port 22",
    ),
    "fragments that a stateless rule does not see": (
        [
            (
                RULE,
                RULE.replace("5432", "5432, stateful: false")
                + "    - {direction: in, action: deny, protocol: udp, ports: 1-65535, stateful: false}\n"
                "    - {direction: in, action: allow, protocol: udp, ports: 1-65535}\n",
            )
        ],
        "with fragmented UDP",
    ),
}


@pytest.mark.parametrize(("replacements", "words"), WAYS_ROUND.values(), ids=WAYS_ROUND)
def test_a_way_round_breaks_the_assertion(replacements, words):
    (error,) = errors_in(edited(*replacements))
    assert "'never from network web to network db' is broken" in error and words in error


@pytest.mark.parametrize(
    "replacements",
    [
        [DENY_WEB],
        [DENY_WEB, *WAN, with_router(NAT + ", floating: {198.51.100.11: db1}")],
        [DENY_WEB, *WAN, with_router(NAT + ', forwards: {port: 2222, to: ["app1:22", "db1:22"]}')],
        [
            DENY_WEB,
            (
                ROUTER,
                "a: {networks: web, through_host: true}\n"
                "  b: {networks: [app, db], through_host: true, forwards: {port: 22, to: db1}}",
            ),
        ],
        [DENY_WEB, *WAN, with_router(NAT + ", floating: {198.51.100.11: app1}")],
        [with_rule("from: 10.1.0.16/28"), ("libvirt: true", "libvirt: true, reserved: 10.1.0.16/28")],
        [with_rule("protocol: icmp, icmp_type: 3")],
        [with_rule("protocol: udp, ports: 68")],
        [
            (
                ROUTER,
                "a: {networks: web, through_host: true}\n  b: {networks: [app, db], through_host: true}",
            ),
            DENY_WEB,
        ],
    ],
)
def test_a_harmless_change_keeps_the_assertions(replacements):
    assert errors_in(edited(*replacements)) == []


def test_link_local_and_multicast_addresses_lead_round_a_rule_for_a_subnet():
    neighbour = with_node(
        "db2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.8/24}}}"
    )
    keys = 'from: {interface: "db2:eth0"}, to: {interface: "db1:eth0"}'
    by_subnet = (RULE, DENY_WEB[1].replace("{network: web}", "10.2.0.0/24"))
    assert "with TCP from fe80::" in asserting("never", keys, neighbour, by_subnet)[0]
    assert asserting("never", keys, neighbour, (RULE, DENY_WEB[1].replace("web", "db"))) == []
    outbound = (RULE, DENY_WEB[1].replace("web", "db").replace("n: in", "n: out").replace("from", "to"))
    keys = 'from: {interface: "db1:eth0"}, to: {interface: "db2:eth0"}'
    assert "UDP from 10.2.0.9 to 255.255.255.255" in asserting("never", keys, neighbour, outbound)[0]


def test_the_outside_reaches_public_ipv6_and_forwards_behind_an_exit_host():
    keys = "from: outside, to: {network: app}, except: {protocol: tcp, ports: 22}"
    forward = with_router('through_host: true, forwards: {port: 2222, to: "app1:22"}')
    assert asserting("never", keys, forward) == []
    assert asserting("always", "from: outside, to: {network: app}, protocol: tcp, ports: 22", forward) == []
    ipv6 = (
        (
            "10.3.0.0/24, gateway: 10.3.0.1",
            '[10.3.0.0/24, "2001:db8:3::/64"], gateway: [10.3.0.1, "2001:db8:3::1"]',
        ),
        ("10.3.0.9/24", '[10.3.0.9/24, "2001:db8:3::9/64"]'),
    )
    (error,) = asserting("never", keys, forward, *ipv6)
    assert "the outside reaches app1:eth0 with TCP from 2001:db8:ffff::5 to 2001:db8:3::9 port 80" in error


@pytest.mark.parametrize(
    ("node", "receiver"), [("network: db", "db1:eth0"), ("network: app", "a system behind lan")]
)
def test_a_vm_behind_an_exit_host_reaches_the_lan_of_that_host(node, receiver):
    replacements = (
        (ROUTER, "edge: {networks: [web, app], through_host: true}"),
        (DB, "db: {subnets: 10.2.0.0/24, range: 10.2.0.100-10.2.0.199}"),
        with_node("lan: {kind: uplink, bridge: br0, interface: eno1, network: db}"),
        ("network: db, ip: 10.2.0.9/24, acls: db", f"{node}, ip: auto"),
    )
    (error,) = asserting("never", "from: {network: web}, to: {network: db}", *replacements)
    assert f"web1:eth0 reaches {receiver} with TCP from 10.1.0.9 to 10.2.0." in error
    assert "an exit host or a router outside the topology can send it back in" in error


@pytest.mark.parametrize(
    ("replacement", "receiver"),
    [
        (with_router("through_host: true"), "the outside"),
        (with_router("routes: {to: default, via: 10.3.0.9}"), "app1:eth0"),
        (
            with_node("vpn: {kind: tun, bridge: br0, interfaces: {eth0: {network: app, ip: 10.3.0.8/24}}}"),
            "vpn:eth0",
        ),
        (
            with_node(
                "me: {kind: host-port, bridge: br0, "
                "interfaces: {h0: {network: db, ip: 10.2.0.2/24, acls: db}}}"
            ),
            "me:h0",
        ),
    ],
)
def test_outside_includes_each_station_that_leads_there(replacement, receiver):
    sender = with_node("app2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: app, ip: auto}}}")
    (error,) = asserting("never", 'from: {interface: "app2:eth0"}, to: outside', replacement, sender)
    assert f"app2:eth0 reaches {receiver} " in error


@pytest.mark.parametrize(
    ("replacement", "words"),
    [
        (
            (RULE, RULE.replace("5432", "3306")),
            "no rule of ACL 'db' allows the packet at db1:eth0 (shop.yaml:14)",
        ),
        (
            (RULE, "    - {direction: in, action: deny, from: 10.3.0.9}\n" + RULE),
            "rule 1 of ACL 'db' denies the packet (shop.yaml:15)",
        ),
        (
            (RULE, RULE + "    - {direction: out, action: deny, stateful: false}\n"),
            "rule 2 of ACL 'db' denies the reply (shop.yaml:16)",
        ),
        ((ROUTER, "edge: {networks: [web, db]}\n  other: {networks: app}"), "no link, route or NAT carries"),
        (
            ("app1: {kind: namespace,", "app1: {kind: namespace, default_route: false,"),
            "no link, route or NAT carries",
        ),
    ],
)
def test_always_needs_the_packet_and_its_reply(replacement, words):
    (error,) = errors_in(edited(replacement))
    assert "app1:eth0 cannot reach db1:eth0 with TCP from 10.3.0.9 to 10.2.0.9 port 5432" in error
    assert words in error


@pytest.mark.parametrize("kind", ["never", "always"])
@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ("from: outside, to: {network: db}", "cannot be decided: 'from' selects nothing"),
        ("from: {network: db}, to: 192.0.2.0/24", "cannot be decided: 'to' selects nothing"),
        ("from: {network: db}, to: {network: db}", "select only one node"),
        ("from: any, to: any, protocol: tcp, except: {protocol: tcp}", "selects no traffic"),
        ("from: {network: web}, to: {network: db}, protocol: udp, ports: 67", "do not block DHCP"),
        ("from: {network: wbe}, to: any", "unknown network 'wbe'; did you mean 'web'?"),
        ("from: {tenant: red}, to: any", "unknown tenant 'red'"),
        ("from: any, to: {portgroup: web/x}", "has no port group 'x'"),
        ('from: any, to: {interface: "db2:eth0"}', "unknown endpoint"),
        ("from: web, to: any", "{network: web}"),
        ("from: [any], to: any", "cannot have a list"),
        ("from: {network: web, tenant: shop}, to: any", "only one of the keys"),
        ("from: any, to: any, ports: 22", "set 'protocol'"),
        ("from: any, to: any, exept: {}", "did you mean 'except'?"),
        ("to: any", "'from'"),
    ],
)
def test_an_assertion_without_a_meaning_is_an_error(kind, keys, words):
    (error,) = asserting(kind, keys)
    assert error.startswith("shop.yaml:16: error: expect.") and words in error


def test_always_needs_a_link_from_each_host_that_a_vm_can_join():
    text = """
    name: split
    hosts: {a: {address: 192.0.2.1}, b: {address: 192.0.2.2}}
    networks: {web: {subnets: 10.1.0.0/24, libvirt: true}}
    expect: {always: {from: {network: web}, to: {interface: "dns:eth0"}}}
    nodes:
      dns: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
      br-a: {kind: bridge, host: a}
      br-b: {kind: bridge, host: b}
    """
    (error,) = errors_in(text)
    assert "a VM in port group web/default cannot reach dns:eth0" in error and "no link" in error
    assert errors_in(text + "links: {ends: [br-a, br-b], encryption: none}") == []


def test_an_interface_that_may_bypass_the_switch_leaves_the_assertion_undecided():
    vm = with_node(
        "v: {kind: vm, domain: v, bridge: br0, "
        'interfaces: {"52:54:00:00:00:01": {network: web, bypass: true}}}'
    )
    (error,) = asserting(
        "never",
        "from: {network: web}, to: {network: db}",
        vm,
        (ROUTER, "edge: {networks: [app, db]}\n  other: {networks: web}"),
    )
    assert "cannot be decided" in error and "may bypass the switch" in error


def test_a_check_that_reaches_its_limit_never_says_holds(monkeypatch):
    monkeypatch.setattr(work, "MAX_STEPS", 10)
    assert ["has reached its limit" in error for error in errors_in(SHOP)] == [True, True]


@pytest.mark.parametrize(
    ("text", "is_met"),
    [
        (SHOP, True),
        (WITHOUT_ASSERTIONS + "expect: {}", False),
        (SHOP + '  reachable: ["app1:eth0", "db1:eth0"]', False),
    ],
)
def test_reachable_applies_as_before_and_assertions_alone_do_not_turn_it_on(text, is_met):
    implied = Expectations(load_text(text).require())
    assert any(find_unmet_expectations(implied, implied.endpoints, implied.endpoints)) != is_met


def test_the_builder_writes_assertions():
    builder = TopologyBuilder("t").network("web", subnets="10.1.0.0/24", libvirt=True)
    builder.never(from_="outside", to={"network": "web"}, except_={"protocol": "icmp"})
    expect = builder.always(from_="any", to="any").build().expect
    assert [one.text for one in (*expect.never, *expect.always)] == [
        "from outside to network web, except icmp",
        "from any to any",
    ]


def test_a_dns_name_counts_as_access_to_the_outside_that_may_fail():
    text = """
name: t
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1,
    dhcp: {resolvers: host}, libvirt: true, portgroups: {default: {acls: web}}}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, libvirt: true}
routers: {edge: {networks: [web, db], through_host: true}}
acls: {web: [{direction: out, action: allow, protocol: tcp, ports: 443, to: {dns: updates.example.org}}]}
nodes: {br0: {kind: bridge}}
expect: {%s: {from: {network: web}, to: %s}}
"""
    (error,) = errors_in(text % ("never", "outside"))
    assert "port 443), because rule 1 of ACL 'web' allows the packet" in error
    assert errors_in(text % ("never", "outside, except: {protocol: tcp, ports: 443}")) == []
    assert errors_in(text % ("never", "{network: db}")) == []
    assert "is broken" in errors_in(text % ("never", "198.51.100.0/24"))[0]
    assert "is broken" in errors_in(text % ("always", "outside, protocol: tcp, ports: 443"))[0]


def test_a_receiver_without_port_security_can_take_an_allowed_address():
    text = """
name: t
networks: {n: {subnets: 10.1.0.0/24}}
nodes:
  br0: {kind: bridge}
  a: {kind: namespace, bridge: br0, interfaces: {e: {network: n, ip: 10.1.0.2/24, acls: out}}}
  spy: {kind: namespace, bridge: br0, interfaces: {e: {network: n, ip: 10.1.0.3/24, port_security: SECURE}}}
acls: {out: [{direction: out, action: allow, to: 10.1.0.100}]}
expect: {never: [{from: {interface: "a:e"}, to: {interface: "spy:e"}}]}
"""
    assert errors_in(text.replace("SECURE", "true")) == []
    (error,) = errors_in(text.replace("SECURE", "false"))
    assert "from 10.1.0.2 to 10.1.0.100" in error


@pytest.mark.parametrize("keys", ["protocol: 2", "protocol: udp, ports: 67"])
def test_routed_packets_of_an_exempt_protocol_count(keys):
    for narrowed in ("", f", {keys}"):
        (error,) = asserting(
            "never", f"from: {{network: web}}, to: {{network: db}}{narrowed}", with_rule(keys)
        )
        assert "is broken" in error


@pytest.mark.parametrize(
    ("kind", "keys", "words"),
    [
        ("never", 'from: 10.1.0.0/24, to: "fe80::/64"', "different IP versions"),
        ("always", "from: {network: web}, to: 192.168.122.5", "'to' has private addresses"),
    ],
)
def test_a_claim_that_the_file_cannot_settle_is_undecided(kind, keys, words):
    (error,) = asserting(kind, keys, with_router("through_host: true"))
    assert "cannot be decided" in error and words in error


def test_the_model_knows_the_further_ways_of_an_exit_host():
    router = with_router(
        "through_host: true, routes: {to: 10.20.0.0/16}, "
        'forwards: [{port: 2222, to: "app1:22", host_address: 192.168.7.1}, {port: 443, to: app1}]'
    )
    assert asserting("always", "from: {network: web}, to: 10.20.0.5", router) == []
    assert "is broken" in asserting("never", "from: {network: web}, to: 10.20.0.5", router)[0]
    assert "cannot be decided" in asserting("always", "from: {network: web}, to: 10.21.0.5", router)[0]
    inbound = "from: outside, to: {network: app}, protocol: tcp, ports: "
    assert asserting("always", f"{inbound}443", router) == []
    assert "private address of its host" in asserting("always", f"{inbound}22", router)[0]
    assert "is broken" in asserting("never", f"{inbound}22", router)[0]


@pytest.mark.parametrize("own", ["10.20.0.1", "203.0.113.9"])
def test_always_does_not_vouch_for_the_address_of_an_exit_host(own):
    forward = f'{{port: 2222, to: "app1:22", host_address: {own}}}'
    router = with_router(f"through_host: true, routes: {{to: 10.20.0.0/16}}, forwards: [{forward}]")
    assert "an address of a host" in asserting("always", f"from: {{network: web}}, to: {own}", router)[0]
    assert asserting("always", "from: {network: web}, to: 10.20.0.5", router) == []
    assert asserting("always", "from: {network: web}, to: outside", router) == []


CLAIMING = """\
name: claiming
networks:
  db: {subnets: 10.2.0.0/24, libvirt: true}
acls:
  client: [{direction: out, action: allow, to: {interface: db/vm2}, protocol: tcp, ports: 22}]
nodes:
  br0: {kind: bridge}
  d1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.8/24, acls: client}}}
  d2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, port_security: false}}}
expect:
  never: {from: {interface: "d1:eth0"}, to: {interface: "d2:eth0"}, protocol: tcp, ports: 22}
"""


def test_an_interface_without_port_security_can_claim_the_address_of_a_vm():
    assert "d1:eth0 reaches d2:eth0" in errors_in(CLAIMING)[0]
    assert errors_in(CLAIMING.replace(", port_security: false", "")) == []
