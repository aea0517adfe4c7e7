"""A plan announces that a gateway moves to a new host only if the present host can reach that host."""

from types import SimpleNamespace

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.lan.interruptions import gateway_interruptions
from vswitchctl.features.lan.seats import list_seats
from vswitchctl.features.lan.shared_routers import find_failover_orders
from vswitchctl.model.state.gateways import Election, UplinkElection
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.snapshot import ELECTIONS, Snapshot
from vswitchctl.topology.load import load_text

SITE = """\
name: site
hosts: [%s]
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
routers:
  edge: {networks: [web]}
nodes:
  rack: {kind: lan, interface: eno1, trunk: {web: 101}, hosts: all}
"""


def site(hosts):
    return allocated(load_text(SITE % ", ".join(hosts)).require())


ORDER = [one.host for one in find_failover_orders(site(["a", "b", "c", "d"]).topology)["web"]]
NEW, ACTIVE, *STANDBY = ORDER


def moves(standby: list[str], unreached: list[str]) -> list[tuple[str, ...]]:
    """Return the gateway moves that the active host plans if the host of the first choice is added."""
    before = site([ACTIVE, *standby])
    (seat,) = list_seats({"site": before}, ACTIVE)
    peers = seat.peers("web")
    missing = frozenset(("web", peer.uplink) for peer in peers if peer.host in unreached)
    election = Election({seat.uplink.name: UplinkElection(unreached=missing)})
    owner = Owner("site", "networks/web")
    gateway = SimpleNamespace(owner=owner, tag=before.tags["web"], addresses=[(4, 1)], lan_mac=0)
    ovs = SimpleNamespace(heard={seat.heartbeat_port: frozenset(peer.mark for peer in peers)})
    last_pass = SimpleNamespace(ovs=ovs, desired=SimpleNamespace(answered=[gateway]))
    snapshot = Snapshot(last_pass, facts={ELECTIONS: {"site": election}})
    loop = SimpleNamespace(host=ACTIVE, snapshot=lambda: snapshot)
    found = gateway_interruptions(HostChange(before, site([NEW, ACTIVE, *standby]), loop))
    return [entry.hosts for entry in found if entry.kind == "gateway-moves"]


@pytest.mark.parametrize(
    ("standby", "unreached"), [(STANDBY, []), (STANDBY, STANDBY[:1]), (STANDBY[:1], STANDBY[:1])]
)
def test_a_host_that_may_have_the_vlan_hands_its_gateway_over(standby, unreached):
    assert moves(standby, unreached) == [(ACTIVE, NEW)]


def test_a_host_that_lacks_the_vlan_keeps_its_gateway():
    assert moves(STANDBY, unreached=STANDBY) == []
