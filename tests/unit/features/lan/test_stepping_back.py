"""A host leaves the gateways that it cannot serve, and does not take them back while it has the fault."""

from collections.abc import Collection
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.features.lan.election import heartbeat_id, rank_candidates
from vswitchctl.features.lan.elector import Elector, _sessions
from vswitchctl.features.lan.gateway_layout import gateways_of
from vswitchctl.features.lan.health_gateways import _judge_seat
from vswitchctl.features.lan.peer_reach import REACH, Reach
from vswitchctl.features.lan.seats import list_seats
from vswitchctl.features.lan.uplink_timers import COMPARE_TIME, CONFIRM_TIME, PROBATION_TIME
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.gateways import Election, Standing, UplinkElection
from vswitchctl.model.state.link_verdicts import LinkVerdicts, PortVerdict, Symptom
from vswitchctl.model.state.resources import AnsweredGateway, DesiredState, Owner, PortKey
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import ELECTIONS, Snapshot
from vswitchctl.topology.graph.paths import pair
from vswitchctl.topology.load import load_text

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1/24}, hv2: {address: 192.0.2.2/24}, hv3: {address: 192.0.2.3/24}}
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, mtu: 1450}
  office: {subnets: 10.5.0.0/24, gateway: 10.5.0.1, mtu: 1450}
  lab: {subnets: 10.6.0.0/24, gateway: 10.6.0.1, mtu: 1450}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2, mtu: 1450}
  dsl: {subnets: 198.18.0.0/24, gateway: 198.18.0.2, mtu: 1450}
routers:
  edge: {networks: [web, office], outside: wan, nat: 198.51.100.10,
    routes: [{to: default, via: 198.51.100.1}]}
  other: {networks: [lab], outside: dsl, nat: 198.18.0.20, routes: [{to: default, via: 198.18.0.1}]}
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
  rack: {kind: lan, hosts: all, interface: eno2, trunk: {wan: 100, dsl: 101, office: 105, lab: 106}}
  w1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  w2: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  w3: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
"""
"""hv1 comes first in office and lab, hv3 in wan, and hv2 before hv1 in dsl."""

WITHOUT_NAT = SITE.replace("office], outside: wan, nat: 198.51.100.10", "office, wan]")
STEP = CONFIRM_TIME / 4
SETTLED = 3 * PROBATION_TIME


class Host:
    """The elector of one host, with a simulated clock. `peers` has the standings of those that are heard."""

    def __init__(self, name: str, state_dir: Path, text: str = SITE) -> None:
        self.stored = allocated(load_text(text).require())
        (self.seat,) = list_seats({"site": self.stored}, name)
        self.peers = {peer.host: Standing.READY for peer in self.seat.all_peers()}
        self.state = UplinkElection()
        self._elector = Elector(SimpleNamespace(host=name), state_dir)
        self._active = set[str]()
        self._now = 0.0
        self.run(PROBATION_TIME)

    def run(self, seconds: float, *, has_tunnels: bool = True, isolated: Collection[str] = ()) -> set[str]:
        """Let time pass, and return the gateways that the host has won at any moment."""
        won = set[str]()
        for _ in range(round(seconds / STEP)):
            self._now += STEP
            self._snapshot = self._observe(has_tunnels, frozenset(isolated))
            election = self._elector._elect(self.stored, [self.seat], self._snapshot, self._now)
            self.state = election.of(self.seat.uplink.name)
            self._active = set(filter(self._wins, self.seat.contests))
            won |= self._active
        return won

    def health(self, network: str) -> Fault:
        host = self.seat.uplink.host
        gateways = {gateway.network: gateway for gateway in gateways_of(self.stored.topology, host, "")}
        return _judge_seat(self.stored, gateways[network], self.seat, self._snapshot)

    def _wins(self, network: str) -> bool:
        contest = self.seat.contests[network]
        return rank_candidates(contest, self.state, self.seat.heard(self._snapshot))[0] == contest.own

    def _observe(self, has_tunnels: bool, isolated: frozenset[str]) -> Snapshot:
        bridge = self.seat.uplink.port.bridge
        peers = [peer for peer in self.seat.all_peers() if peer.host in self.peers]
        heard = frozenset(heartbeat_id(peer.mark, self.peers[peer.host]) for peer in peers)
        reach = Reach(isolated=isolated, gone=frozenset(self.seat.silent_peers(heard)))
        ends = [f"br-{peer.host}" for peer in self.seat.all_peers()]
        tunnels = {PortKey(bridge, end): ("site", *pair(bridge, end)) for end in ends}
        owners = [Owner("site", Section.NETWORKS.id(network)) for network in self._active]
        answered = frozenset(AnsweredGateway(owner, bridge, 1, 0, 0, (), heard) for owner in owners)
        ovs = SimpleNamespace(heard={self.seat.heartbeat_port: heard}, down={})
        return Snapshot(
            Pass(desired=DesiredState(tunnels=tunnels, answered=answered), ovs=ovs),
            facts={
                ELECTIONS: {"site": Election({self.seat.uplink.name: self.state})},
                REACH: {self.seat.key: reach},
                _sessions: {bridge},
            },
            verdicts=LinkVerdicts({} if has_tunnels else dict.fromkeys(tunnels, PortVerdict(Symptom.DOWN))),
        )


@pytest.mark.parametrize("fault", [{"has_tunnels": False}, {"isolated": ["wan"]}], ids=["tunnels", "outside"])
def test_a_standby_host_of_another_nat_gives_up_an_inside_gateway(tmp_path: Path, fault) -> None:
    host = Host("hv1", tmp_path)
    assert host.state.active == {"office", "lab"}
    host.run(PROBATION_TIME, **fault)
    assert host.run(SETTLED, **fault) == set()
    del host.peers["hv2"]  # The NAT of dsl would now fall to hv1.
    assert host.run(SETTLED, **fault) == set()
    assert host.run(SETTLED) >= {"office", "dsl"}


@pytest.mark.parametrize("fault", [{"has_tunnels": False}, {"isolated": ["wan"]}], ids=["tunnels", "outside"])
def test_a_host_that_runs_another_nat_stays_and_reports_the_gateway(tmp_path: Path, fault) -> None:
    host = Host("hv1", tmp_path)
    del host.peers["hv2"]
    host.run(SETTLED, **fault)
    assert host.state.active >= {"office", "dsl"}
    health = host.health("office")
    assert health.severity is Health.DOWN
    assert "of network office is cut off: its active host hv1" in health.reason
    assert "is cut off" not in host.health("lab").reason


@pytest.mark.parametrize("remaining", [2 * COMPARE_TIME, COMPARE_TIME, CONFIRM_TIME / 2])
@pytest.mark.parametrize(
    ("name", "text", "network"),
    [("hv1", SITE, "office"), ("hv3", SITE, "wan"), ("hv1", WITHOUT_NAT, "office")],
    ids=["inside gateway", "NAT", "router without NAT"],
)
def test_a_fault_that_returns_during_the_probation_keeps_the_host_back(
    tmp_path: Path, name: str, text: str, network: str, remaining: float
) -> None:
    host = Host(name, tmp_path, text)
    assert network in host.state.active
    host.run(PROBATION_TIME, has_tunnels=False)
    assert network not in host.run(PROBATION_TIME - remaining)
    assert network not in host.run(SETTLED, has_tunnels=False)
    assert network not in host.run(PROBATION_TIME - STEP)
    assert network in host.run(COMPARE_TIME)


def test_a_host_returns_if_all_hosts_have_its_fault(tmp_path: Path) -> None:
    host = Host("hv1", tmp_path)
    host.run(PROBATION_TIME, has_tunnels=False)
    assert "office" not in host.state.active
    host.peers = dict.fromkeys(host.peers, Standing.CUT_OFF)
    assert "office" in host.run(SETTLED, has_tunnels=False)
