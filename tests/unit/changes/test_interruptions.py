"""The interruptions of several hosts form one list, which names the hosts that were not asked."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.changed_shop import SHOP, stored
from vswitchctl.api.plan_all_hosts import _plan_from_reply
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.cli.plan_text import interruption_lines
from vswitchctl.errors import Unreachable
from vswitchctl.features.conntrack.changed_paths import NO_RISK
from vswitchctl.features.conntrack.losses import Losses
from vswitchctl.features.conntrack.open_connections import OpenConnection, Sockets
from vswitchctl.features.conntrack.plan import HOOKS
from vswitchctl.features.conntrack.plan_connections import Verdicts, find_abandoned_networks
from vswitchctl.intent.topologies.allocation import allocate_zones
from vswitchctl.model.state.conntrack import Connection, Ends
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.interruptions import (
    CutConnection,
    InterruptionView,
    describe_cut,
    merge_interruptions,
)
from vswitchctl.model.views.plan import DeclaredChange, DeclaredPlan, PlanView

EMPTY = PlanView(topology="shop", generation=1, changes=())
ROUTE = "from web1 to db1:5432"


def plan_that_cuts(host: str, *ports: int) -> PlanView:
    connections = tuple(
        CutConnection(
            protocol="tcp", source="10.1.0.1", source_port=port, destination="10.2.0.1", destination_port=5432
        )
        for port in ports
    )
    message = describe_cut("connections", len(ports), ROUTE)
    entry = InterruptionView(
        kind="connections",
        hosts=(host,),
        route=ROUTE,
        count=len(ports),
        connections=connections,
        message=message,
    )
    return EMPTY.model_copy(update={"interruptions": (entry,)})


def test_a_connection_that_two_hosts_track_counts_once() -> None:
    (entry,) = plan_that_cuts("hv1", 40000, 40001).beside(plan_that_cuts("hv2", 40001, 40002)).interruptions
    assert entry.message == "cuts 3 open connections from web1 to db1:5432"
    assert entry.hosts == ("hv1", "hv2")


@pytest.mark.parametrize("may_cut", [True, False])
def test_a_silent_host_is_named_if_the_change_can_cut(may_cut: bool) -> None:
    here = EMPTY.model_copy(update={"may_cut_connections": may_cut})
    current = PlanView.model_validate_json(EMPTY.model_dump_json())
    merged = here.beside(
        _plan_from_reply("hv2", Unreachable("no answer"), here),
        _plan_from_reply("hv4", [current], here),
    )
    named = [(entry.kind, entry.hosts) for entry in merged.interruptions]
    assert named == ([("unknown", ("hv2",))] if may_cut else [])


def test_a_silent_host_that_the_change_adds_has_no_connections() -> None:
    added = DeclaredChange(action="add", kind="host", name="hv4", entity="hosts/hv4")
    here = EMPTY.model_copy(update={"may_cut_connections": True, "declared": DeclaredPlan(changes=(added,))})
    plans = [_plan_from_reply(host, Unreachable("no answer"), here) for host in ("hv2", "hv4")]
    assert [entry.hosts for entry in here.beside(*plans).interruptions] == [("hv2",)]


def test_an_addition_puts_no_connection_at_risk() -> None:
    before = stored(SHOP)
    nodes = dict(before.topology.nodes)
    del nodes["db1"]
    links = tuple(link for link in before.topology.links if "db1:eth0" not in link.ends)
    without_db = replace(before, topology=before.topology.model_copy(update={"nodes": nodes, "links": links}))
    loop = SimpleNamespace(host="hv1")
    assert not HOOKS.cuts(HostChange(without_db, before, loop)).are_possible
    assert HOOKS.cuts(HostChange(before, without_db, loop)).are_possible
    (entry,) = Rewiring(before, without_db).interruptions()
    assert (entry.kind, entry.endpoints) == ("unplugged", ("db1:eth0",))


STATELESS = SHOP.replace(
    "  postgres:\n",
    """  postgres:
    - {direction: in, action: deny, stateful: false, protocol: udp, from: {group: bad}}
    - {direction: in, action: allow, stateful: false, protocol: udp, ports: [53, 69], from: {group: good}}
    - {direction: in, action: allow, stateful: false, protocol: sctp, from: {network: lan}, log: true}
""",
).replace(
    "qos:",
    """groups:
  good: {members: ["web1:eth0"], addresses: [10.7.0.0/24]}
  bad: {addresses: [10.7.0.8/30]}
qos:""",
)


@pytest.mark.parametrize(
    ("old", "new", "loss"),
    [
        ("acls: web}", "acls: web, qos: gold}", ""),
        ("groups:", "groups:\n  spare: {addresses: [10.8.0.1]}", ""),
        ("good", "renamed", ""),
        ("postgres", "renamed", ""),
        (", log: true", "", ""),
        ("[53, 69]", "[53, 69, 123]", ""),
        ("10.7.0.0/24", "10.7.0.0/16", ""),
        ("10.7.0.8/30", "10.7.0.8/31", ""),
        ("[5432]}", "[5433]}", "tracked"),
        (
            "log: true}",
            "log: true}\n    - {direction: in, action: deny, stateful: false, protocol: sctp}",
            "tracked",
        ),
        ("[53, 69]", "[53]", "unknown"),
        ("10.7.0.0/24", "10.7.0.0/25", "unknown"),
        ("10.7.0.8/30", "10.7.0.8/29", "unknown"),
        ("10.1.0.11/24", "10.1.0.19/24", "unknown"),
        ("[5432]}", "[5432]}\n    - {direction: out, action: allow, protocol: icmp}", "unknown"),
    ],
)
def test_stateless_rules_cause_a_warning_only_if_they_allow_less(old: str, new: str, loss: str) -> None:
    assert old in STATELESS
    versions = stored(STATELESS), stored(STATELESS.replace(old, new))
    before, after = (replace(one, zones=allocate_zones(one.topology, {}, ())) for one in versions)
    cuts = HOOKS.cuts(HostChange(before, after, SimpleNamespace(host="hv1")))
    assert cuts.are_possible == bool(loss)
    assert any("db1:eth0" in entry.endpoints for entry in cuts.interruptions) == (loss == "unknown")


def with_postgres_rules(rules: str) -> Stored:
    version = stored(SHOP.replace("  postgres:\n", f"  postgres:\n{rules}"))
    return replace(version, zones=allocate_zones(version.topology, {}, ()))


@pytest.mark.parametrize("action", ["allow", "deny"])
@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("22 23", "[22,23]", True),
        ("[22,23]", "22 23", True),
        ("20-24 25-29", "20-29", True),
        ("22 24", "22-24", False),
        ("22-24", "22 24", False),
    ],
)
def test_merged_and_split_rules_cut_nothing(action: str, old: str, new: str, is_same: bool) -> None:
    def with_rules(ports: str) -> Stored:
        keys = f"direction: in, action: {action}, stateful: false, protocol: udp"
        rules = "".join(f"    - {{{keys}, ports: {one}}}\n" for one in ports.split())
        return with_postgres_rules(rules)

    cuts = HOOKS.cuts(HostChange(with_rules(old), with_rules(new), SimpleNamespace(host="hv1")))
    denies_more = not is_same and (action == "deny") == ("-" in new)
    assert cuts.are_possible == denies_more


@pytest.mark.parametrize(
    ("old", "new", "may_cut"),
    [
        ("allow,80,10.9.0.10/31", "allow,80,10.9.0.10 allow,80,10.9.0.11", False),
        ("allow,80,0.0.0.0/0", "allow,80,0.0.0.0/1 allow,80,128.0.0.0/1", False),
        ("allow,80,'::/0'", "allow,80,'::/1' allow,80,'8000::/1'", False),
        ("allow,80,'::/0'", "allow,80,'::/1' allow,80,0.0.0.0/0", True),
        ("allow,80,0.0.0.0/0", "allow,80,'::/0'", True),
        ("deny,80,10.9.0.10 deny,80,10.9.0.11", "deny,80,10.9.0.10/31", False),
        ("allow,80,10.9.0.10 allow,81,10.9.0.11", "allow,81,10.9.0.11 allow,80,10.9.0.10", False),
        ("allow,80-81,10.9.0.10/31", "allow,80,10.9.0.10/31 allow,81,10.9.0.10", True),
        ("allow,80,10.9.0.10/31", "allow,80,10.9.0.10 allow,80,10.9.0.12", True),
        ("deny,80,10.9.0.10 deny,81,10.9.0.11", "deny,80-81,10.9.0.10/31", True),
        ("allow,80,10.9.0.10 deny,80,10.9.0.10/31", "deny,80,10.9.0.10/31 allow,80,10.9.0.10", True),
    ],
)
def test_rules_are_compared_by_their_peers_and_ports_together(old: str, new: str, may_cut: bool) -> None:
    def with_rules(text: str) -> Stored:
        rule = "    - {{direction: in, stateful: false, protocol: udp, action: {}, ports: {}, from: {}}}\n"
        rules = "".join(rule.format(*one.split(",")) for one in text.split())
        return with_postgres_rules(rules)

    cuts = HOOKS.cuts(HostChange(with_rules(old), with_rules(new), SimpleNamespace(host="hv1")))
    assert cuts.are_possible == may_cut


@pytest.mark.parametrize(
    ("old", "new", "may_cut"),
    [
        ("allow,tcp,5000", "allow,any,[]", False),
        ("allow,tcp,5000 allow,any,[]", "allow,any,[]", False),
        ("allow,any,[]", "allow,tcp,[] allow,udp,[]", True),
        ("allow,tcp,5000", "deny,udp,23 allow,tcp,5000", False),
        ("allow,tcp,5000 deny,tcp,23", "deny,tcp,23 allow,tcp,5000", False),
        ("allow,tcp,5000 deny,tcp,[]", "deny,tcp,[] allow,tcp,5000", True),
        ("deny,tcp,23 allow,tcp,23", "deny,tcp,23", False),
        ("allow,tcp,23 deny,tcp,23", "deny,tcp,23", True),
        ("allow,tcp,80 allow,udp,53", "allow,udp,53 allow,tcp,80-81 deny,any,[]", False),
        # Only a rule with all ports admits fragments, and a denial of the port 0 drops them all.
        ("allow,udp,[]", "allow,udp,0-65535", False),
        ("allow,udp,[]", "allow,udp,0-1023 allow,udp,1024-65535", True),
        ("allow,udp,0-1023 allow,udp,1024-65535", "allow,udp,[]", False),
    ],
)
def test_stateless_rules_are_compared_across_protocols(old: str, new: str, may_cut: bool) -> None:
    def with_rules(text: str) -> Stored:
        rule = "    - {{direction: in, stateful: false, action: {}, protocol: {}, ports: {}}}\n"
        rules = "".join(rule.format(*one.split(",")) for one in text.split())
        return with_postgres_rules(rules.replace(", ports: []", ""))

    cuts = HOOKS.cuts(HostChange(with_rules(old), with_rules(new), SimpleNamespace(host="hv1")))
    assert any("db1:eth0" in entry.endpoints for entry in cuts.interruptions) == may_cut


@pytest.mark.parametrize(("hosts", "is_paused"), [("hv1", False), ("hv1, hv2", True)])
def test_a_renamed_router_pauses_its_nat_only_between_hosts(hosts: str, is_paused: bool) -> None:
    text = f"""
name: site
hosts: [{hosts}]
networks:
  web: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
  db: {{subnets: 10.2.0.0/24, gateway: 10.2.0.1}}
  wan: {{subnets: 198.51.100.0/24, gateway: 198.51.100.2}}
routers:
  old-edge: {{networks: [web], outside: wan, nat: 198.51.100.2, routes: [{{to: default, via: 198.51.100.1}}]}}
  old-inner: {{networks: [db]}}
nodes:
  rack: {{kind: lan, interface: eno1, trunk: {{web: 101, db: 102, wan: 103}}, hosts: all}}
"""
    found = Rewiring(stored(text), stored(text.replace("old-", "new-"))).interruptions()
    assert [(entry.kind, entry.entity) for entry in found] == is_paused * [("recreated", "routers/old-edge")]


def test_a_removed_network_puts_only_its_own_machines_at_risk() -> None:
    spare = "  spare: {tenant: shop, subnets: [10.9.0.0/24], gateway: 10.9.0.1}\nqos:"
    text = SHOP.replace("qos:", spare).replace("networks: [lan]", "networks: [lan, spare]")
    before = stored(text.replace("network: wan}", "trunk: {wan: 8, spare: 9}}"))
    rewiring = Rewiring(before, stored(SHOP.replace("network: wan}", "trunk: {wan: 8}}")))
    assert not rewiring.disturbed
    assert find_abandoned_networks(rewiring) == ["spare"]
    assert find_abandoned_networks(Rewiring(stored(text), stored(SHOP))) == []


@pytest.mark.parametrize(("client", "is_doubtful"), [("web1:eth0", False), ("", True)])
def test_a_removed_network_does_not_concern_an_interface_that_shares_its_subnet(
    client: str, is_doubtful: bool
) -> None:
    text = SHOP.replace("qos:", "  twin: {tenant: other, subnets: [10.1.0.0/24]}\nqos:")
    text = text.replace("{shop: {}}", "{shop: {}, other: {}}")
    before = stored(text.replace("network: wan}", "trunk: {wan: 8, twin: 9}}"))
    after = stored(SHOP.replace("network: wan}", "trunk: {wan: 8}}"))
    request = Ends("10.1.0.11", "203.0.113.5", 40000, 443)
    reply = Ends("203.0.113.5", "10.1.0.11", 443, 40000)
    sockets = Sockets("tcp", "10.1.0.11", 40000, "203.0.113.5", 443)
    connection = OpenConnection(Connection("tcp", request, reply, 1), sockets, client, server="")
    change = HostChange(before, after, loop=None)
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, [connection])
    assert bool(verdicts.doubtful) == is_doubtful


@pytest.mark.parametrize("is_reversed", [False, True])
@pytest.mark.parametrize(("port_after", "is_doubtful"), [(53, False), (54, True)])
def test_a_revoked_udp_flow_that_loses_its_entry_may_be_cut(
    port_after: int, is_doubtful: bool, is_reversed: bool
) -> None:
    """The flow survives only if the server sends next. These topologies keep no conntrack zone."""
    text = SHOP.replace("tcp, ports: [5432]}", "udp, ports: [PORT]}\n    - {direction: out, action: allow}")
    change = HostChange(
        stored(text.replace("PORT", "53")), stored(text.replace("PORT", str(port_after))), None
    )
    request = Ends("10.1.0.99", "10.1.0.12", 40000, 53)
    reply = Ends("10.1.0.12", "10.1.0.99", 53, 40000)
    ends = ["", "db1:eth0"]
    if is_reversed:
        request, reply = reply, request
        ends.reverse()
    sockets = Sockets("udp", request.source, request.source_port, reply.source, reply.source_port)
    connection = OpenConnection(Connection("udp", request, reply, 1), sockets, *ends)
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, [connection])
    assert not verdicts.cut
    assert bool(verdicts.doubtful) == is_doubtful


@pytest.mark.parametrize(
    ("old", "new", "state", "is_cut"),
    [
        ("", "stateful: false", "", True),
        ("", "stateful: false, protocol: udp, ports: [40000]", "", True),
        ("", "stateful: false, protocol: udp, ports: [53]", "", False),
        ("", "stateful: false, to: 10.1.0.98/32", "", False),
        ("", "stateful: false", "UNREPLIED", False),
        ("stateful: false", "stateful: false, log: true", "", False),
        ("", "log: true", "", False),
    ],
)
def test_a_stateless_denial_cuts_the_connections_whose_replies_it_drops(old, new, state, is_cut) -> None:
    denials = "    - {direction: out, action: deny, KEYS}\n    - {direction: out, action: deny}"
    text = SHOP.replace("tcp, ports: [5432]}", f"udp, ports: [53]}}\n{denials}")
    text = text.replace("dhcp: true", "dhcp: {resolvers: host}").replace("10.1.0.11/24", "10.1.0.99/24")
    versions = (stored(text.replace("KEYS", keys)) for keys in (old, new))
    before, after = (replace(one, zones=allocate_zones(one.topology, {}, ())) for one in versions)
    change = HostChange(before, after, None)
    request = Ends("10.1.0.99", "10.1.0.12", 40000, 53)
    entry = Connection("udp", request, Ends("10.1.0.12", "10.1.0.99", 53, 40000), 1, state=state)
    sockets = Sockets("udp", "10.1.0.99", 40000, "10.1.0.12", 53)
    connection = OpenConnection(entry, sockets, "web1:eth0", "db1:eth0", end="db1:eth0")
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, [connection])
    assert list(verdicts.cut) == [sockets] * is_cut
    assert not verdicts.doubtful


def test_a_connection_counts_once_if_its_router_has_first_seen_a_reply() -> None:
    change = HostChange(stored(SHOP), None, None)
    request = Ends("10.1.0.11", "203.0.113.5", 40000, 443)
    reply = Ends("203.0.113.5", "10.1.0.11", 443, 40000)
    sockets = Sockets("tcp", "10.1.0.11", 40000, "203.0.113.5", 443)
    translated = Connection("tcp", reply._replace(destination="198.51.100.11"), request, 1)
    connections = [
        OpenConnection(translated, sockets.swapped(), "", "web1:eth0", router="edge"),
        OpenConnection(Connection("tcp", request, reply, 2), sockets, "web1:eth0", "", end="web1:eth0"),
    ]
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, connections)
    assert list(verdicts.cut) == [sockets]


def test_a_long_list_begins_with_the_cuts_and_counts_what_it_leaves_out() -> None:
    macs = [
        InterruptionView(kind="mac-changes", addresses=(f"10.{n}.0.1",), message="MAC") for n in range(30)
    ]
    doubt = InterruptionView(kind="unknown", route=ROUTE, count=1, message="may cut")
    cuts = [InterruptionView(kind="connections", route=str(n), count=2, message="cuts") for n in range(25)]
    merged = merge_interruptions([*macs, doubt, *cuts])
    first_eight = ", ".join(f"10.{n}.0.1" for n in range(8))
    assert [line[0][0].strip() for line in interruption_lines(merged)] == [
        "Interruptions:",
        *["cuts"] * 20,
        "and 6 more, which cut 10 open connections and may cut 1 open connection; --verbose lists all",
        f"changes and announces the MAC address of {first_eight} and 22 more on the LAN",
    ]
    assert len(list(interruption_lines(merged, verbose=True))) == 1 + len(merged)


@pytest.mark.parametrize(("to", "is_doubtful"), [("203.0.113.0/24", True), ("192.0.2.0/24", False)])
def test_a_new_route_puts_only_its_own_destinations_at_risk(to: str, is_doubtful: bool) -> None:
    after = stored(SHOP.replace("routes: [", f"routes: [{{to: {to}, via: 198.51.100.99}}, "))
    change = HostChange(stored(SHOP), after, SimpleNamespace(host="hv1"))
    request = Ends("10.1.0.11", "203.0.113.5", 40000, 443)
    entry = Connection("tcp", request, Ends("203.0.113.5", "10.1.0.11", 443, 40000), 1)
    sockets = Sockets("tcp", "10.1.0.11", 40000, "203.0.113.5", 443)
    connection = OpenConnection(entry, sockets, "web1:eth0", server="", router="edge")
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, [connection])
    assert bool(verdicts.doubtful) == is_doubtful
    cuts = HOOKS.cuts(change)
    assert cuts.are_possible and not cuts.interruptions


ADOPTED = """
name: adopted
networks:
  default:
    subnets: 192.168.122.0/24
    gateway: 192.168.122.254
    libvirt: default
    adopted: {ip: 192.168.122.1, mac: "52:54:00:00:00:01"}
  added: {subnets: 10.9.0.0/24, gateway: 10.9.0.1, libvirt: true}
routers:
  edge: {networks: [default, added], through_host: true, routes: [{to: 10.8.0.0/24, via: 10.9.0.5}]}
nodes:
  br0: {kind: bridge}
  virbr0: {kind: linux-bridge, external: true, network: default, bridge: br0}
  v1:
    kind: vm
    domain: v1
    bridge: br0
    interfaces: {"52:54:00:aa:00:01": {network: default, ip: 192.168.122.10/24}}
  v2:
    kind: vm
    domain: v2
    bridge: br0
    interfaces:
      "52:54:00:aa:00:02": {network: default, ip: 192.168.122.11/24}
      "52:54:00:aa:00:03": {network: added, ip: 10.9.0.11/24}
  n1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: added, ip: 10.9.0.5/24}}}
"""


def test_a_destroy_cuts_only_what_was_added_to_an_adopted_network() -> None:
    before = stored(ADOPTED)
    rewiring = Rewiring(before, None)
    assert rewiring.disturbed == {"n1:eth0", "v2:52:54:00:aa:00:03"}
    assert find_abandoned_networks(rewiring) == []
    plan = declared_plan(before, None)
    assert not plan.is_handover
    lost = {(change.source, change.to) for change in plan.traffic if not change.gained}
    assert ("v2:52:54:00:aa:00:03", "n1:eth0") in lost
    assert all(rewiring.disturbed.intersection(pair) for pair in lost)


def test_two_adopted_networks_lose_their_common_router() -> None:
    adopted = 'gateway: 10.9.0.1, adopted: {ip: 10.9.0.2, mac: "52:54:00:00:00:02"}'
    text = ADOPTED.replace("gateway: 10.9.0.1", adopted)
    text += "  virbr1: {kind: linux-bridge, external: true, network: added, bridge: br0}\n"
    assert not Rewiring(stored(text), None).returned_networks
