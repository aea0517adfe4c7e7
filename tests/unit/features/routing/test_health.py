"""How the health of next hops, gateways and NAT follows from what a host has observed."""

import pytest

from tests.support.paths import TOPOLOGIES
from tests.support.samples.nat_pool import POOL
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.cluster.daemons.silent_host import silent_host
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.diagnostics.health.other_hosts import missing_host
from vswitchctl.diagnostics.health.part_counts import count_hidden_parts
from vswitchctl.diagnostics.health.problems import group_faults
from vswitchctl.errors import Unreachable
from vswitchctl.features.lan.gateway_layout import gateways_of
from vswitchctl.features.lan.health_gateways import judge_gateway
from vswitchctl.features.nat.exhausted_ports import ExhaustedPorts, ExhaustedRouter
from vswitchctl.features.nat.health import RETRY_INTERVAL, NatJudge, NatUsage
from vswitchctl.features.routing.health import judge_next_hops
from vswitchctl.features.routing.next_hop_prober import address_of
from vswitchctl.model.document.nat import EXHAUSTED_RULE
from vswitchctl.model.state.gateways import UplinkElection
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Facts, Owner
from vswitchctl.model.switch import NextHopProbe
from vswitchctl.model.views.health import Blockage, Health, HealthView, switch_cause, uplink_cause, vlan_cause
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.reconcile.passes import Pass
from vswitchctl.topology.load import load, load_text

SITE = load(TOPOLOGIES / "site.yaml").require()
HOSTS = ("hv1", "hv2", "hv3")
DEAD_UPLINK = HealthView(
    host="hv3",
    kind="uplink",
    name="eno1",
    health=Health.DOWN,
    reason="uplink eno1 of host hv3 has no carrier",
    cause=uplink_cause("hv3", "site", "nodes/rack-br-hv3"),
)


def next_hop_view(host, *, replies, errors=None):
    owner, uplink = Owner("site", "routers/edge"), f"rack-br-{host}"
    probe = NextHopProbe(f"br-{host}", owner, "web", 1, 4, 0x0A0100FE, (0x0A010001, 1), uplink, ofport=1)
    snapshot = HealthSnapshot(host, {"site": Stored(SITE, 1, {})}, Pass())
    (view,) = judge_next_hops(snapshot, [probe], {address_of(probe)} if replies else set(), errors or {})
    return view.as_health()


def test_a_dead_next_hop_is_one_problem_for_all_hosts():
    views = [next_hop_view(host, replies=False) for host in HOSTS]
    assert {view.blocks for view in views} == {(Blockage(network="web", next_hop="10.1.0.254"),)}
    assert [problem.kind for problem in group_faults(views)] == ["next-hop"]


def test_a_dead_uplink_explains_a_next_hop_only_on_its_own_host():
    views = [DEAD_UPLINK, next_hop_view("hv3", replies=False)]
    assert len(group_faults([*views, next_hop_view("hv1", replies=True)])) == 1
    assert len(group_faults([*views, next_hop_view("hv1", replies=False)])) == 2


def broken_vlan(*explained_by):
    cause = vlan_cause("site", "web")
    return HealthView(
        host="hv1", kind="vlan", name="web", health=Health.DOWN, cause=cause, explained_by=explained_by
    )


@pytest.mark.parametrize("peer", [DEAD_UPLINK, silent_host("hv3", Unreachable("no reply"))])
def test_a_vlan_that_fails_towards_a_lost_peer_does_not_explain_a_next_hop(peer):
    views = [peer, broken_vlan(peer.cause), next_hop_view("hv1", replies=False)]
    assert {problem.kind for problem in group_faults(views)} == {peer.kind, "next-hop"}


def test_a_vlan_that_the_lan_does_not_carry_explains_a_next_hop():
    views = [broken_vlan(DEAD_UPLINK.cause), next_hop_view("hv1", replies=False)]
    assert [problem.kind for problem in group_faults(views)] == ["vlan"]


MORE_ROUTES = (
    "{to: 10.7.0.0/16, via: 10.1.0.254}, "  # The default route has the same next hop.
    "{to: 10.8.0.0/16, via: 10.1.0.253, mac: '02:00:00:00:00:09'}, "
    "{to: 10.9.0.0/16, via: 10.1.0.13}, "  # This is the namespace web-3 on hv3.
)


@pytest.mark.parametrize(("host", "expected"), [("hv1", 3), ("hv3", 4)])
def test_a_dead_host_counts_as_many_next_hops_as_it_would_probe(host, expected):
    text = (TOPOLOGIES / "site.yaml").read_text().replace("routes: [", f"routes: [{MORE_ROUTES}")
    stored = allocated(load_text(text).require())
    probes = compiled_with_ports(stored, Facts(host=host)).next_hop_probes
    hidden = count_hidden_parts([silent_host(host, Unreachable("no reply"))], {"site": stored})
    assert hidden["next-hop"] == len({(probe.owner, address_of(probe)) for probe in probes}) == expected


def test_a_bridge_that_cannot_be_read_does_not_make_a_next_hop_dead():
    view = next_hop_view("hv1", replies=False, errors={"br-hv1": Unreachable("no session")})
    assert (view.health, view.blocks, view.explained_by) == (Health.UNKNOWN, (), (switch_cause("hv1"),))


def gateway_views(host, *, silent=(), stopped=()):
    views = []
    for gateway in gateways_of(SITE, host, ""):
        heard = {peer.mark for peer in gateway.peers if peer.host not in silent}
        pairs = frozenset((gateway.network, peer.uplink) for peer in gateway.peers if peer.host in stopped)
        views.append(
            judge_gateway(SITE, gateway, heard, UplinkElection(stopped=pairs), is_active=host == "hv1")
        )
    return [view.as_health() for view in views]


def test_a_gateway_that_hears_all_hosts_names_its_role():
    assert [(view.name, view.health) for view in gateway_views("hv1")] == [
        ("10.1.0.1", Health.OK),
        ("10.2.0.1", Health.OK),
    ]
    assert "the active gateway host" in gateway_views("hv1")[0].reason
    assert "a standby host" in gateway_views("hv2")[0].reason


def test_missing_heartbeats_are_one_problem_and_a_dead_uplink_explains_them():
    views = [view for host in ("hv1", "hv2") for view in gateway_views(host, silent={"hv3"})]
    views += gateway_views("hv3", silent={"hv1", "hv2"})
    assert {view.health for view in views} == {Health.DEGRADED}
    assert [problem.kind for problem in group_faults(views)] == ["gateway"]
    assert [problem.kind for problem in group_faults([*views, DEAD_UPLINK])] == ["uplink"]


def test_a_standby_without_a_daemon_is_lost_redundancy_that_its_host_explains():
    views = gateway_views("hv1", stopped={"hv2"})
    assert (
        "no reply from the daemon on host hv2, so the gateway cannot fail over to host hv2" in views[0].reason
    )
    assert [problem.kind for problem in group_faults([*views, missing_host("hv2")])] == ["host"]


def test_a_gateway_without_a_lan_has_no_peers():
    gateways = list(gateways_of(load(TOPOLOGIES / "nat.yaml").require(), "hv1", "hv1"))
    assert {gateway.network for gateway in gateways} == {"red-web", "blue-web", "wan"}
    assert not any(gateway.peers for gateway in gateways)


OLD = RETRY_INTERVAL + 1
NAT_HISTORIES = {
    "the ports stay in use between retries": [
        (NatUsage(None, 100), False),
        (NatUsage(0, 64000), True),
        (NatUsage(OLD, 63000), True),
        (NatUsage(OLD, 20), False),
    ],
    "the limit is reached and then raised": [
        (NatUsage(None, 1000, 1000), True),
        (NatUsage(0, 1000, 1000), True),
        (NatUsage(1, 1000, 2000), True),
        (NatUsage(OLD, 1000, 2000), False),
    ],
    "a single connection collides": [(NatUsage(0, 2), True), (NatUsage(OLD, 2), False)],
}


@pytest.mark.parametrize("history", NAT_HISTORIES)
def test_a_nat_is_full_for_as_long_as_the_cause_of_its_drops_remains(history):
    judge, router = NatJudge(), ExhaustedRouter("pool", "edge", "198.51.100.10", None)
    for usage, is_full in NAT_HISTORIES[history]:
        view = judge.view(router, usage, "hv1")
        assert (view.is_present, view.blocks) == (is_full, (Blockage(nat_router="edge"),) * is_full), usage


def test_a_larger_pool_discards_the_drops_of_the_former_pool():
    ports, owner = ExhaustedPorts(lambda *_: False, lambda: 0.0), Owner("pool", "routers/edge")

    def drop_ages(text, drops):
        ports(
            {"pool": Stored(load_text(text).require(), 1, {})}, [{cookie(owner, EXHAUSTED_RULE): (drops, 0)}]
        )
        return ports.drop_ages()

    larger = POOL.replace("198.51.100.2-5", "198.51.100.2-9")
    assert [drop_ages(POOL, 0), drop_ages(POOL, 1)] == [{}, {owner: 0.0}]
    assert [drop_ages(larger, 2), drop_ages(larger, 3)] == [{}, {owner: 0.0}]
