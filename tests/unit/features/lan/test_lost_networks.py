"""One rule tells a gateway host that it has lost a network, whether a VLAN or tunnels carry that network."""

from dataclasses import replace

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.features.lan.health_way_back import find_broken_ways
from vswitchctl.features.lan.inside_networks import find_lost_networks, unserved_gateways
from vswitchctl.features.lan.peer_reach import REACH, Reach
from vswitchctl.features.lan.seats import list_seats
from vswitchctl.model.state.link_verdicts import LinkVerdicts, PortVerdict, Symptom
from vswitchctl.model.state.resources import DesiredState, PortKey
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.topology.graph.failed_tunnels import failed_in_network
from vswitchctl.topology.load import load_text

SITE = """
name: site
hosts: {a: {address: 192.0.2.1/24}, b: {address: 192.0.2.2/24}, c: {address: 192.0.2.3/24}}
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, mtu: 1450}
  solo: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, mtu: 1450}
  vlan: {subnets: 10.3.0.0/24, gateway: 10.3.0.1, mtu: 1450}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2, mtu: 1450}
routers:
  edge: {networks: [web, solo, vlan], outside: wan, nat: 198.51.100.10,
    routes: [{to: default, via: 198.51.100.1}]}
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
  rack: {kind: lan, hosts: all, interface: eno2, trunk: {wan: 100, vlan: 103}}
  web-a: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  web-b: {kind: namespace, bridge: br-b, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  solo-a: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: solo, ip: 10.2.0.11/24}}}
  vlan-b: {kind: namespace, bridge: br-b, interfaces: {eth0: {network: vlan, ip: 10.3.0.12/24}}}
"""
STORED = allocated(load_text(SITE).require())
AB, AC = ("br-a", "br-b"), ("br-a", "br-c")
NO_VLAN = Reach(missing=frozenset({("vlan", "rack-br-b"), ("vlan", "rack-br-c")}))
DETOUR = failed_in_network("rack-br-a", "vlan")


@pytest.mark.parametrize(
    ("host", "dead", "reach", "recorded", "expected"),
    [
        ("a", [], Reach(), [], set()),
        ("a", [AB], Reach(), [], set()),
        ("a", [AB, AC], Reach(), [], {"web"}),
        ("b", [AB], Reach(), [AB, AC], set()),
        ("a", [], Reach(), [AB, AC], set()),
        ("a", [], NO_VLAN, [], {"vlan"}),
        ("a", [], NO_VLAN, [DETOUR], set()),
        ("a", [AB, AC], NO_VLAN, [DETOUR], {"web", "vlan"}),
    ],
    ids=["well", "one tunnel", "all tunnels", "a peer's", "stale", "VLAN", "detour", "failed detour"],
)
def test_a_network_is_lost_if_no_other_host_is_reached_in_it(host, dead, reach, recorded, expected) -> None:
    stored = replace(STORED, failed=frozenset(recorded))
    (seat,) = list_seats({"site": stored}, host)
    lost = find_lost_networks(stored, seat, reach, frozenset(dead))
    assert lost == expected
    assert unserved_gateways(stored.topology, seat, lost) == ({"wan", "vlan"} - lost if lost else set())


@pytest.mark.parametrize(
    ("dead", "recorded", "missing", "expected"),
    [
        ([AB], [], [], {"web"}),
        ([AB], [AB], [], set()),
        ([AB], [AB, AC], [], {"web"}),
        ([], [], ["rack-br-a"], {"vlan"}),
        ([], [], ["rack-br-c"], set()),
        ([], [DETOUR], ["rack-br-a"], set()),
    ],
    ids=["no database", "detour", "no detour", "VLAN", "another host's VLAN", "detour of a VLAN"],
)
def test_a_standby_host_knows_when_its_replies_are_lost(dead, recorded, missing, expected) -> None:
    stored = replace(STORED, failed=frozenset(recorded))
    (seat,) = list_seats({"site": stored}, "b")
    tunnels = {PortKey("br-b", str(link)): ("site", *link) for link in dead}
    snapshot = Snapshot(
        Pass(desired=DesiredState(tunnels=tunnels)),
        facts={REACH: {seat.key: Reach(missing=frozenset(("vlan", uplink) for uplink in missing))}},
        verdicts=LinkVerdicts(dict.fromkeys(tunnels, PortVerdict(Symptom.DOWN))),
    )
    active = next(peer for peer in seat.peers("wan") if peer.host == "a")
    broken = find_broken_ways(stored, seat, "wan", active, snapshot)
    assert {(way.host, way.network) for way in broken} == {("b", network) for network in expected}
