"""A plan names the addresses and ports that a change opens or closes, also for the outside."""

from textwrap import dedent

import pytest

from tests.support.paths import TOPOLOGIES
from tests.support.samples.changed_shop import stored
from vswitchctl.changes.declared.view import declared_plan, with_declared_plan
from vswitchctl.changes.traffic import summary
from vswitchctl.changes.traffic.words import describe_services
from vswitchctl.cli.impact_text import impact_lines
from vswitchctl.cli.plan import show_plan
from vswitchctl.cli.plan_text import change_lines, traffic_lines, without_styles
from vswitchctl.cli.traffic_summary import summary_text
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.plan import ImpactView, PlanView
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.reachability.services import OF_VERSION, WHOLE, services

SITE = """\
name: t
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
  lan: {subnets: 192.168.7.0/24}
routers:
  edge:
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: mail}
    forwards: [{port: 2222, to: "shop:22"}, {port: 20-25, to: shop}]
nodes:
  br0: {kind: bridge}
  br1: {kind: bridge}
  out: {kind: uplink, bridge: br0, interface: wan0, network: wan}
  office: {kind: uplink, bridge: br0, interface: lan0, network: lan}
  mail: {kind: namespace, bridge: br0,
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: [web, mail]}}}
  shop: {kind: namespace, bridge: br0,
    interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: [web, shop]}}}
  nas: {kind: namespace, bridge: br1, interfaces: {eth0: {network: lan, ip: 192.168.7.11/24, acls: nas}}}
links: [{ends: [br0, br1]}]
acls:
  web: [{direction: in, action: allow, from: {network: web}}]
  mail: [{direction: in, action: allow, protocol: tcp, ports: 22, from: 198.51.100.0/24}]
  shop: [{direction: in, action: allow, protocol: tcp, ports: 80}]
  nas:
    - {direction: out, action: allow}
    - {direction: in, action: allow, protocol: tcp, ports: 445}
"""

TENANTS = """\
name: t
tenants: [red, blue]
networks:
  rn: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  bn: {tenant: blue, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers:
  rr: {tenant: red, networks: [rn], through_host: true}
  rb: {tenant: blue, networks: [bn], through_host: true, floating: {192.0.2.9: b}}
nodes:
  br0: {kind: bridge}
  a: {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: rn, ip: 10.1.0.11/24, acls: a}}}
  b: {kind: namespace, tenant: blue, bridge: br0, interfaces: {eth0: {network: bn, ip: 10.2.0.11/24}}}
acls:
  a:
    - {direction: out, action: deny, to: 192.0.2.9/32}
    - {direction: out, action: allow}
"""
DENY = "    - {direction: out, action: deny, to: 192.0.2.9/32}\n"
SEPARATE_WANS = (
    (
        "rn], through_host: true",
        "rn], outside: w1, nat: 198.51.100.9, routes: {to: default, via: 198.51.100.1}",
    ),
    ("bn], through_host: true", "bn], outside: w2, routes: {to: default, via: 192.0.2.1}"),
    ("routers:", "  w1: {tenant: red, subnets: 198.51.100.0/24, gateway: 198.51.100.2}\nrouters:"),
    ("routers:", "  w2: {tenant: blue, subnets: 192.0.2.0/24, gateway: 192.0.2.2}\nrouters:"),
    ("nodes:", "nodes:\n  u1: {kind: uplink, bridge: br0, interface: w1, network: w1}"),
    ("nodes:", "nodes:\n  u2: {kind: uplink, bridge: br0, interface: w2, network: w2}"),
)


def replaced(text: str, *edits: tuple[str, str]) -> str:
    for old, new in edits:
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    return text


def plan(text: str, *edits: tuple[str, str]) -> PlanView:
    view = PlanView(topology="t", generation=1, changes=())
    return with_declared_plan(view, stored(text), stored(replaced(text, *edits)))


def printed(view: PlanView) -> list[str]:
    lines = traffic_lines(view.declared, verbose=True)
    return [" ".join("".join(text for text, _ in line).split()) for line in lines]


def traffic(text: str, *edits: tuple[str, str]) -> list[str]:
    return printed(plan(text, *edits))[1:]


def test_a_rule_that_widens_to_every_address_opens_a_floating_ip():
    assert traffic(SITE, ("from: 198.51.100.0/24", "from: 0.0.0.0/0")) == [
        "gained tcp 22: outside (any address except 198.51.100.0/24) → mail:eth0, NAT address 198.51.100.11"
    ]


def test_a_rule_that_widens_to_every_address_opens_a_port_forward():
    office = replaced(
        SITE, ("ports: 80", "ports: 22, from: 203.0.113.0/24"), (", {port: 20-25, to: shop}", "")
    )
    assert traffic(office, ("203.0.113.0/24", "0.0.0.0/0")) == [
        (
            "gained tcp 2222: outside (any address except 203.0.113.0/24) → shop:eth0, "
            "NAT address 198.51.100.10, inside port 22"
        )
    ]


def test_a_forward_to_another_inside_port_is_a_change():
    both_ports = replaced(SITE, ("ports: 80", "ports: [22, 80]"))
    assert traffic(both_ports, ("shop:22", "shop:80")) == [
        "gained tcp 2222: outside → shop:eth0, NAT address 198.51.100.10, inside port 80",
        "lost tcp 2222: outside → shop:eth0, NAT address 198.51.100.10, inside port 22",
    ]


def test_a_rule_opens_a_port_in_the_middle_of_a_forward():
    assert traffic(SITE, ("ports: 80", "ports: [23, 80]")) == [
        "gained tcp 23: outside → shop:eth0, NAT address 198.51.100.10"
    ]


def test_further_pairs_with_the_outside_are_called_undeclared():
    without_floating_ip = replaced(SITE, ("    floating: {198.51.100.11: mail}\n", ""))
    assert traffic(without_floating_ip, ("to: default", "to: 203.0.113.0/24"))[0].endswith(
        "and 1 more pair (from network web to undeclared systems)"
    )


def test_a_network_with_the_name_outside_is_not_the_outside():
    site = dedent("""\
        name: t
        networks: {outside: {subnets: 10.1.0.0/24}}
        nodes:
          s: {kind: bridge}
          a: {kind: namespace, bridge: s, interfaces: {eth0: {network: outside, ip: 10.1.0.1/24}}}
          b: {kind: namespace, bridge: s, interfaces: {eth0: {network: outside, ip: 10.1.0.2/24}}}
          c: {kind: namespace, bridge: s, interfaces: {eth0: {network: outside, ip: 10.1.0.3/24, acls: c}}}
        acls:
          c: [{direction: in, action: allow, protocol: tcp, ports: 80}]
        """)
    view = plan(site, ("ports: 80", "ports: [22, 80]"))
    assert summary_text(view.declared.traffic) == "up to tcp 22: network 'outside' → network 'outside'"
    assert printed(view)[1:] == [
        "gained tcp 22: a:eth0 → c:eth0, and 1 more pair (from network 'outside' to network 'outside')"
    ]


def test_a_route_that_widens_names_the_new_destinations():
    narrow = replaced(SITE, ("to: default", "to: 203.0.113.0/24"))
    others = "outside (any address except 198.51.100.0/24, 203.0.113.0/24)"
    assert traffic(narrow, ("to: 203.0.113.0/24", "to: default")) == [
        f"gained all traffic: mail:eth0 → {others}, NAT address 198.51.100.11",
        f"gained all traffic: shop:eth0 → {others}, NAT address 198.51.100.10",
        (
            "gained tcp 445: mail:eth0 → nas:eth0, and 1 more pair (from network web to network lan), "
            "not certain"
        ),
    ]


def test_a_rule_that_denies_an_outside_subnet_names_it():
    assert traffic(
        TENANTS, ("to: 192.0.2.9/32}", "to: 192.0.2.9/32}\n" + DENY.replace("192.0.2.9/32", "8.8.0.0/16"))
    ) == ["lost all traffic: a:eth0 → outside (8.8.0.0/16), through the host's address"]


def test_deleting_the_last_inbound_rule_opens_an_endpoint_to_its_lan_and_warns():
    view = plan(SITE, ("    - {direction: in, action: allow, protocol: tcp, ports: 445}\n", ""))
    assert printed(view)[1:] == [
        (
            "gained all traffic except tcp 445: the LAN of network lan (192.168.7.0/24, and possibly any "
            "address) → nas:eth0"
        )
    ]
    (warning,) = view.warnings
    assert warning.startswith("no inbound rule remains for nas:eth0, so the default deny ends")


def test_a_port_group_that_loses_its_acl_is_warned_about_but_a_changed_rule_is_not():
    text = replaced(SITE, ("10.1.0.1}", "10.1.0.1, libvirt: true, portgroups: {default: {acls: nas}}}"))
    removal = ", portgroups: {default: {acls: nas}}", ""
    assert len(plan(text, removal).warnings) == 1, "all outbound traffic is allowed already"
    limited = text.replace(
        "{direction: out, action: allow}", "{direction: out, action: allow, protocol: tcp}"
    )
    inbound, outbound = plan(limited, removal).warnings
    assert inbound.startswith("no inbound rule remains for port group web/default,")
    assert outbound.startswith("no outbound rule remains for port group web/default,")
    assert plan(text, ("ports: 445", "ports: 446")).warnings == ()


def test_a_rule_for_addresses_that_only_a_later_vm_can_have_is_a_change():
    text = replaced(
        SITE,
        ("192.168.7.0/24}", "192.168.7.0/24, libvirt: true, range: 192.168.7.1-192.168.7.254}"),
        ("445}", "445, from: 10.9.0.0/16}"),
    )
    later = "gained tcp 445: a VM in port group lan/default (192.168.7.64/26) → nas:eth0"
    assert later in traffic(text, ("10.9.0.0/16", "192.168.7.64/26"))


def test_a_deleted_link_loses_traffic_although_never_ignores_links():
    lines = traffic(SITE, ("links: [{ends: [br0, br1]}]\n", ""))
    lan = "the LAN of network lan (192.168.7.0/24, and possibly any address)"
    assert lines == [f"lost tcp 445: {lan} → nas:eth0", f"lost all traffic: nas:eth0 → {lan}"]


def test_a_deleted_link_between_interfaces_without_addresses_loses_their_frames():
    text = """\
name: t
networks: {raw: {}}
nodes:
  br0: {kind: bridge}
  br1: {kind: bridge}
  a: {kind: namespace, bridge: br0, interfaces: {eth0: {network: raw}}}
  b: {kind: namespace, bridge: br1, interfaces: {eth0: {network: raw}}}
links: [{ends: [br0, br1]}]
"""
    lines = traffic(text, ("links: [{ends: [br0, br1]}]\n", ""))
    assert lines[0].startswith("lost non-IP frames: a:eth0 → b:eth0, and 1 more pair")


def test_a_tenant_gains_the_floating_ip_of_another_through_their_exit_host():
    assert "gained all traffic: a:eth0 → b:eth0, NAT address 192.0.2.9" in traffic(TENANTS, (DENY, ""))


def test_a_way_through_an_outside_router_is_not_certain():
    lines = traffic(replaced(TENANTS, *SEPARATE_WANS), (DENY, ""))
    assert "gained all traffic: a:eth0 → b:eth0, NAT address 192.0.2.9, not certain" in lines


@pytest.mark.parametrize(
    ("edits", "status"),
    [
        ([(DENY, "")], "holds"),
        ([], "broken"),
        ([(DENY, ""), *SEPARATE_WANS], "undecided"),
        (SEPARATE_WANS, "broken"),
    ],
)
def test_always_follows_the_own_exit_host_but_not_an_outside_router(edits, status):
    expect = "expect: {always: [{from: {tenant: red}, to: {tenant: blue}, protocol: tcp, ports: 22}]}\n"
    (outcome,) = decide_assertions(stored(replaced(TENANTS, *edits) + expect).topology).values()
    assert outcome.status == status


def test_always_does_not_let_the_outside_enter_by_the_exit_of_another_router():
    text = replaced(TENANTS, ("floating:", "routes: {to: 8.8.8.0/24, via: 10.2.0.11}, floating:"))
    expect = "expect: {always: [{from: 8.8.8.8, to: {tenant: blue}, protocol: tcp, ports: 22}]}\n"
    (outcome,) = decide_assertions(stored(text + expect).topology).values()
    assert outcome.status == "broken"


def test_a_longer_route_diverts_the_packets_for_a_floating_ip():
    text = replaced(TENANTS, (DENY, ""))
    route = "routes: [{to: 192.0.2.0/24, via: 10.1.0.12}], "
    assert traffic(text, ("  a: {kind: namespace, ", f"  a: {{kind: namespace, {route}")) == [
        "lost all traffic: a:eth0 → outside (192.0.2.0/24), through the host's address",
        "lost all traffic: a:eth0 → b:eth0, NAT address 192.0.2.9",
        "Other traffic may change too, because these changes were not fully compared: "
        "route 192.0.2.0/24 of a",
    ]


def test_a_route_also_diverts_a_connection_through_an_outside_router():
    text = replaced(TENANTS, (DENY, ""), *SEPARATE_WANS)
    route = "routes: [{to: 192.0.2.0/24, via: 10.1.0.12}], "
    lines = traffic(text, ("  a: {kind: namespace, ", f"  a: {{kind: namespace, {route}"))
    assert "lost all traffic: a:eth0 → b:eth0, NAT address 192.0.2.9, not certain" in lines


def test_a_second_address_of_a_next_hop_is_gained_and_lost():
    first = replaced(SITE, ("routes: [", "routes: [{to: 172.16.9.0/24, via: 10.1.0.12}, "))
    one_address = "ip: 10.1.0.12/24"
    two_addresses = "ip: [10.1.0.12/24, 10.1.0.44/24]"
    second = replaced(first, (one_address, two_addresses))
    path = "all traffic with another address: mail:eth0 → shop:eth0 (10.1.0.44), not certain"
    assert f"gained {path}" in traffic(first, (one_address, two_addresses))
    assert f"lost {path}" in traffic(second, (two_addresses, one_address))


def test_a_side_way_is_listed_if_nothing_else_changes():
    deny = "{direction: out, action: deny, to: 198.51.100.11/32}, {direction: out, action: allow}"
    text = replaced(SITE, ("ports: 80}", f"ports: 80}}, {deny}"))
    assert traffic(text, ("action: deny", "action: allow")) == [
        "gained tcp 22: shop:eth0 → mail:eth0, NAT address 198.51.100.11"
    ]


def test_link_local_traffic_is_listed_if_the_primary_address_stays_denied():
    by_name = '{direction: in, action: deny, from: {interface: "mail:eth0"}}, '
    rules = f"{{direction: in, action: deny, from: 10.1.0.0/24}}, {by_name}"
    text = replaced(SITE, ("[web, shop]", "shop"), ("shop: [{direction", f"shop: [{rules}{{direction"))
    assert traffic(text, (by_name, "")) == [
        "gained tcp 80 by link-local address: mail:eth0 → shop:eth0, not certain"
    ]


def test_a_new_endpoint_on_a_lan_takes_nothing_away_from_the_outside():
    node = "  pc: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 192.168.7.12/24}}}\n"
    lines = traffic(SITE, ("links:", f"{node}links:"))
    assert lines
    assert all(line.startswith("gained ") and "pc:eth0" in line for line in lines)


@pytest.mark.parametrize("is_declared", [False, True])
def test_a_subnet_behind_the_router_takes_its_addresses_from_the_outside_and_returns_them(is_declared):
    open_site = replaced(SITE, ("from: 198.51.100.0/24", "from: 192.0.2.0/24"))
    apart = replaced(open_site, ("  wan:", "  lab: {subnets: 192.0.2.0/24}\n  wan:"))
    with_lab = replaced(apart, ("2.0/24}\n", "2.0/24, gateway: 192.0.2.1}\n"), ("[web]", "[web, lab]"))
    without = apart if is_declared else open_site
    ssh = "tcp 22: outside (192.0.2.0/24) → mail:eth0, NAT address 198.51.100.11"
    assert traffic(with_lab, (with_lab, without))[0] == f"gained {ssh}"
    lost = traffic(without, (without, with_lab))
    assert f"lost {ssh}" in lost
    assert "lost all traffic: mail:eth0 → outside (192.0.2.0/24), NAT address 198.51.100.11" in lost


def test_a_plan_at_its_work_limit_has_the_outside_first_and_never_claims_the_same_traffic(monkeypatch):
    monkeypatch.setattr(summary, "STEPS_PER_NODE", 0)
    headings = {}
    for steps in (0, 10, 100, 150, 200, 300, 10_000):
        monkeypatch.setattr(summary, "BASE_STEPS", steps)
        view = plan(SITE, ("from: 198.51.100.0/24", "from: 0.0.0.0/0"))
        heading, *lines = printed(view)
        assert ("not computed" in heading) == (view.declared.traffic is None)
        headings[heading.partition(",")[0]] = len(lines)
    assert headings == {
        "Impact on traffic: not computed": 0,
        "Impact on traffic: not computed beyond these lines": 1,
        "Impact on traffic:": 1,
    }


def test_a_stored_topology_with_an_error_can_be_corrected():
    valid = stored(SITE)
    broken = Stored(valid.topology.model_copy(update={"acls": {}}), 1, {})
    assert declared_plan(broken, valid).traffic is None


def test_a_changed_dns_name_loses_one_name_and_gains_the_other():
    text = replaced(
        TENANTS,
        ("10.1.0.1}", "10.1.0.1, dhcp: {resolvers: [192.0.2.53]}}"),
        (DENY, ""),
        ("action: allow}", "action: allow, protocol: tcp, ports: 443, to: {dns: old.example.com}}"),
    )
    assert traffic(text, ("old.example.com", "new.example.com")) == [
        "lost tcp 443: a:eth0 → old.example.com",
        "gained tcp 443: a:eth0 → new.example.com",
    ]


def test_the_impact_at_the_work_limit_explains_its_lines_and_counts_them_as_a_minimum(monkeypatch):
    monkeypatch.setattr(summary, "STEPS_PER_NODE", 0)
    monkeypatch.setattr(summary, "BASE_STEPS", 15)
    empty = ImpactView(gained=0, lost=0, ending=0, lines=(), most_flows=1)
    view = PlanView(topology="t", generation=0, changes=(), impact=empty)
    impact = with_declared_plan(view, None, stored(SITE)).impact
    assert impact.lines[0].reason == "rule 1 of ACL 'mail' allows the packet"
    assert next(impact_lines(impact)).startswith("Impact: the change allows at least ")


def test_a_plan_with_the_impact_does_not_recommend_that_option(capsys):
    empty = ImpactView(gained=0, lost=0, ending=0, lines=(), most_flows=1)
    view = PlanView(topology="t", generation=0, changes=(), impact=empty)
    show_plan(with_declared_plan(view, None, stored((TOPOLOGIES / "web-shop.yaml").read_text())))
    output = capsys.readouterr().out
    assert "This is a summary" in output
    assert "--impact" not in output


def plain_lines(old: str | None, new: str) -> list[str]:
    declared = declared_plan(stored(old) if old else None, stored(new))
    return ["".join(text for text, _ in line).strip() for line in traffic_lines(declared, verbose=False)]


def test_a_first_plan_names_the_opening_and_summarizes_the_rest() -> None:
    _, first, *rest, last = plain_lines(None, (TOPOLOGIES / "web-shop.yaml").read_text())
    opening = "tcp 443: outside → VM web/web1 in port group web/default, NAT address 198.51.100.10"
    assert first == f"once the VM joins, gained {opening}"
    sources = "the LAN of network web, the LAN of network db"
    assert f"gained up to all traffic: {sources} → network db" in rest
    assert len(rest) == 10
    assert last.startswith("This is a summary of 29 lines; --impact gives details")


def test_a_summary_names_each_port_of_a_dual_stack_network_once() -> None:
    text = dedent("""
    name: dual
    networks: {n: {subnets: [10.1.0.0/24, "fd00:1::/64"]}}
    nodes:
      br: {kind: bridge}
      a: {kind: namespace, bridge: br, interfaces: {e: {network: n, ip: [10.1.0.1/24, "fd00:1::1/64"]}}}
      b: {kind: namespace, bridge: br, interfaces: {e: {network: n, ip: [10.1.0.2/24, "fd00:1::2/64"]}}}
      c:
        kind: namespace
        bridge: br
        interfaces: {e: {network: n, ip: [10.1.0.3/24, "fd00:1::3/64"], acls: c}}
    acls:
      c:
        - {direction: in, action: allow, protocol: tcp, ports: 22}
    """)
    rules = """\
    - {direction: in, action: allow, protocol: udp, ports: 7002, from: {interface: "a:e"}}
    - {direction: in, action: allow, protocol: udp, ports: [5400-5499, 7002], from: 10.1.0.2/32}
    - {direction: in, action: allow, protocol: tcp, ports: 5400-5499, from: "fd00:1::2/128"}
"""
    changes = declared_plan(stored(text + rules), stored(text)).traffic
    plain = [change for change in changes if change.ports]
    assert len({change.traffic for change in plain}) > 1
    assert summary_text(plain).startswith("up to tcp 5400-5499, udp 5400-5499,7002: network n → network n")


def test_a_summary_does_not_suggest_that_another_tenant_gains_all_traffic() -> None:
    text = """
    name: two
    tenants: {red: {}, blue: {}}
    networks:
      web: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1}
      lab: {tenant: blue, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
      wan: {tenant: red, subnets: 198.51.100.0/24, gateway: 198.51.100.2}
    routers:
      r: {tenant: red, networks: [web], outside: wan, nat: 198.51.100.10, forwards: [{port: 7, to: "w1:7"}],
          routes: &default [{to: default, via: 198.51.100.1}]}
      b: {tenant: blue, networks: [lab], outside: wan, nat: 198.51.100.20, routes: *default}
    nodes:
      br: {kind: bridge}
      up: {kind: uplink, bridge: br, network: wan, interface: eno1}
      w1: {kind: namespace, tenant: red, bridge: br, interfaces: {e: {network: web, ip: 10.1.0.11/24}}}
      w2: {kind: namespace, tenant: red, bridge: br, interfaces: {e: {network: web, ip: 10.1.0.12/24}}}
      l1: {kind: namespace, tenant: blue, bridge: br, interfaces: {e: {network: lab, ip: 10.2.0.11/24}}}
      l2: {kind: namespace, tenant: blue, bridge: br, interfaces: {e: {network: lab, ip: 10.2.0.12/24}}}
    """
    (line,) = (line for line in plain_lines(None, dedent(text)) if line.endswith("→ network web"))
    assert line == (
        "gained up to all traffic: network web → network web; and up to tcp 7: network lab → network web"
    )


def test_a_summary_marks_a_source_that_needs_a_router_outside_the_topology() -> None:
    text = replaced(SITE, ("ports: 22, from: 198.51.100.0/24", "ports: 22"))
    lines = plain_lines(None, text)
    (line,) = (line for line in lines if "network web → network web" in line)
    assert line.startswith("gained up to all traffic: network web → network web; and up to ")
    assert line.endswith(": possibly network lan → network web")


def test_a_summary_of_losses_keeps_the_addresses_that_limit_them() -> None:
    old = (TOPOLOGIES / "web-shop.yaml").read_text()
    old = replaced(old, ("    forwards:", "    floating: {198.51.100.11: try-web}\n    forwards:"))
    added = "\nnetworks:\n  new: {tenant: shop, subnets: 10.99.0.0/24, gateway: 10.99.0.1}\n"
    new = replaced(old, ("\nnetworks:\n", added), ("networks: [web, db]", "networks: [web, db, new]"))
    assert plain_lines(old, new)[1:-1] == ["lost   only traffic from or to 10.99.0.0/24"]
    removal = plain_lines(old, "name: web-shop")
    assert not any("but only" in line and "possibly" in line for line in removal)
    unlimited = [line for line in removal if "but only" not in line]
    for destination in ("network web", "network db", "outside"):
        assert any(line.startswith("lost   up to") and f"→ {destination}" in line for line in unlimited)


def test_a_summary_leaves_out_no_network_that_opens_to_the_outside() -> None:
    text = "name: t\nnetworks:\n"
    for number in range(8):
        text += f"  n{number}: {{subnets: 10.{number}.0.0/24}}\n"
    text += "nodes:\n  br: {kind: bridge}\n"
    for number in range(8):
        nic = f"{{network: n{number}, ip: 10.{number}.0.5/24}}"
        text += f"  u{number}: {{kind: uplink, bridge: br, interface: e{number}, network: n{number}}}\n"
        text += f"  a{number}: {{kind: namespace, bridge: br, interfaces: {{eth0: {nic}}}}}\n"
    lines = plain_lines(None, text)
    for number, line in enumerate(lines[1:9]):
        assert line.startswith(f"gained all traffic: the LAN of network n{number}")


def test_a_summary_names_every_port_that_opens_to_the_outside() -> None:
    closed = replaced(SITE, ("protocol: tcp, ports: 80", "protocol: tcp"))
    forwards = "".join(f'{{port: {8000 + port}, to: "shop:{port}"}}, ' for port in range(1, 26))
    _, line, _ = plain_lines(closed, replaced(closed, ("forwards: [", f"forwards: [{forwards}")))
    assert line.startswith("gained up to ")
    for port in range(1, 26):
        assert f"tcp {8000 + port} (inside port {port})" in line


def test_the_kind_of_address_does_not_read_as_part_of_an_exception() -> None:
    some = (OF_VERSION[4] - services("tcp")) | (OF_VERSION[6] & services("udp"))
    words = describe_services(some & WHOLE, [4, 6], " by multicast")
    assert words == "all traffic by multicast except tcp (IPv4); udp (IPv6) by multicast"


def test_a_client_behind_the_address_of_the_exit_host_is_named():
    text = replaced(
        TENANTS,
        (DENY, ""),
        ("floating: {192.0.2.9: b}", "transit: 198.19.0.0/30, forwards: {port: 80, to: b}"),
        ("10.2.0.11/24}", "10.2.0.11/24, acls: b}"),
        ("acls:\n", "acls:\n  b: [{direction: in, action: allow, protocol: tcp, from: 198.19.0.0/16}]\n"),
    )
    lines = traffic(text, ("198.19.0.0/16", "10.9.0.0/16"))
    assert "lost tcp 80: a:eth0 → b:eth0, through the host's address, not certain" in lines


TWO_EXITS = """
name: t
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  lab: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 198.51.100.0/24}
routers:
  a: {networks: [web], through_host: true, floating: {203.0.113.9: web1}}
  b: {networks: [lab], through_host: true}
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, bridge: br0, interface: eno1, network: wan}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  lab1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.2.0.9/24}}}
"""


def test_the_loss_of_a_path_that_the_outside_may_relay_is_not_certain() -> None:
    with_uplink = "[lab], outside: wan, nat: 198.51.100.10, routes: {to: default, via: 198.51.100.1}"
    new = TWO_EXITS.replace("[lab], through_host: true", with_uplink)
    new = new.replace("100.0/24}", "100.0/24, gateway: 198.51.100.2}")
    assert [line for line in plain_lines(TWO_EXITS, new) if "→ web1" in line] == [
        "lost   all traffic: lab1:eth0 → web1:eth0, NAT address 203.0.113.9, not certain"
    ]


@pytest.mark.parametrize("names", ["x", "xy", "xyz"])
def test_a_summary_of_losses_names_the_removed_endpoints(names: str) -> None:
    new = (TOPOLOGIES / "web-shop.yaml").read_text()
    old = new
    for number, name in enumerate(names, 5):
        nic = f"{{eth0: {{network: web, ip: 10.1.0.{number}/24}}}}"
        node = f"{name}: {{kind: namespace, tenant: shop, bridge: br-kvm1, interfaces: {nic}}}"
        old = replaced(old, ("\nnodes:\n", f"\nnodes:\n  {node}\n"))
    summaries = [line for line in plain_lines(old, new) if "up to" in line or "only" in line]
    assert summaries
    for line in summaries:
        assert line.endswith(" from or to " + "; ".join(f"{name}:eth0" for name in names))


def test_the_generated_parts_of_a_router_fold_into_it() -> None:
    closed = stored(replaced(TENANTS, ("[rn], through_host: true", "[rn]")))
    for old, new in ((closed, stored(TENANTS)), (stored(TENANTS), closed)):
        changes = declared_plan(old, new).changes
        (line,) = change_lines(changes, verbose=False)
        assert without_styles(line).startswith("~ router rr {through_host")
        assert len(list(change_lines(changes, verbose=True))) == 5


@pytest.mark.parametrize("kind", ["host-port", "namespace, default_route: false"])
def test_only_the_host_gains_nothing_from_a_way_out_through_itself(kind: str):
    text = dedent("""\
        name: t
        networks: {web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true, libvirt: true}}
        routers: {edge: {networks: web}}
        nodes:
          br0: {kind: bridge}
          a: {kind: KIND, bridge: br0, interfaces: {a0: {network: web, ip: 10.1.0.9/24}}}
        """).replace("KIND", kind)
    lines = traffic(text, ("networks: web", "networks: web, through_host: true"))
    assert any("a:a0 → outside" in line for line in lines) == (kind != "host-port")
