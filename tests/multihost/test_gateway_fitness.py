"""NAT runs on a host that has all its networks, and a fault moves only the gateways that it concerns."""

import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.support.lab.nat_site import SERVER, THREE_HOSTS, NatSite, unplugged
from tests.support.waiting import until
from vswitchctl.features.lan.gateway_announcements import DOUBT_DELAY, MAC_REFRESH_INTERVAL
from vswitchctl.features.lan.peer_prober import RETRY_INTERVAL
from vswitchctl.features.lan.uplink_timers import COMPARE_TIME, HANDOVER_TIME, PROBATION_TIME
from vswitchctl.features.nat.traffic_notices import COPY_INTERVAL

OUTSIDE_VLAN = 100
DB_VLAN = 102

WITH_EMPTY_NETWORK = (
    THREE_HOSTS.replace("\nnetworks:", "\nnetworks:\n  app: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}")
    .replace("[db, mail]", "[db, mail, app]")
    .replace("db: 102", "db: 102, app: 103")
)


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatSite]:
    with NatSite(tmp_path_factory.mktemp("fitness"), THREE_HOSTS, ("hv3", "hv2", "hv1")).running() as lab:
        lab.connect_router()
        lab.site.machine("provider", 101, "192.0.2.1/24", f"{SERVER}/32")
        # A host loses packets until it knows the router's MAC address, which a health check resolves.
        for host in lab.order:
            lab.api(host, "/health?host=.")
        yield lab


@pytest.fixture
def lab(shared_lab: NatSite) -> NatSite:
    shared_lab.wait_for_active("hv3")
    shared_lab.wait_for_active("hv3", "wan")
    return shared_lab


def history(lab: NatSite, network: str) -> list[list[dict[str, str]]]:
    return [lab.changes(host, network) for host in lab.order]


def check_status(lab: NatSite, text: str) -> None:
    until(lambda: text in lab.output("hv1", "vswitchctl", "status", "--json"), f"status says {text}")


@pytest.mark.parametrize("is_noticed", [False, True], ids=["at once", "after a failover"])
def test_a_restarted_switch_gets_its_connections_back_before_its_gateways(
    lab: NatSite, is_noticed: bool
) -> None:
    with lab.old_download():
        time.sleep(COPY_INTERVAL + HANDOVER_TIME)
        known = len(lab.changes("hv2"))
        began = time.monotonic()
        lab.ok("fail", "ovs", "hv3")
        if is_noticed:
            until(lambda: lab.is_active("hv2"), "the standby host takes over")
        lab.ok("heal")
        lab.wait_for_active("hv2")
        assert "Open vSwitch has stopped" in lab.changes("hv3")[-1]["message"]
        lab.wait_for_active("hv3")
        assert time.monotonic() - began > PROBATION_TIME
        assert [event["kind"] for event in lab.changes("hv2")[known:]] == ["gateway.taken", "gateway.left"]
        time.sleep(HANDOVER_TIME)


def test_losing_one_outside_network_leaves_the_other_alone(lab: NatSite) -> None:
    before = history(lab, "wan")
    with lab.downloads("desk", "provider"), lab.without_vlan("hv3", OUTSIDE_VLAN):
        lab.wait_for_active("hv2")
        assert lab.nat_works()
        time.sleep(HANDOVER_TIME)
    assert history(lab, "wan") == before


def test_a_host_that_returns_without_the_vlan_of_the_heartbeats_takes_nothing(lab: NatSite) -> None:
    lab.site.run("ip", "link", "set", "uplink3-0", "down")
    lab.wait_for_active("hv2")
    lab.wait_for_active("hv2", "wan")
    before = history(lab, "outside")
    with lab.downloads("desk", "provider"), lab.without_vlan("hv3", OUTSIDE_VLAN):
        began = time.monotonic()
        lab.site.run("ip", "link", "set", "uplink3-0", "up")
        until(lambda: lab.is_active("hv3", "wan"), "it takes the network that it has", 3 * PROBATION_TIME)
        assert time.monotonic() - began > PROBATION_TIME
        lab.wait_for_active("hv3", "wan")
        assert history(lab, "outside") == before


def test_a_standby_host_whose_vlan_returns_to_the_router_first_takes_nothing(lab: NatSite) -> None:
    def is_cut_off() -> bool:
        views = lab.api("hv1", "/health?kind=gateway&host=.")
        return any("does not reach network outside" in view["reason"] for view in views)

    def bystander_loses_nothing(seconds: float) -> bool:
        ping = "ping", "-q", "-i0.1", "-W2", f"-c{round(10 * seconds)}", SERVER
        return " 0% packet loss" in lab.output("hv2", "ip", "netns", "exec", "neighbour", *ping)

    to_peers = f"iifname uplink1-0 oifname {{ uplink2-0, uplink3-0 }} vlan id {OUTSIDE_VLAN}"
    from_peers = f"oifname uplink1-0 iifname {{ uplink2-0, uplink3-0 }} vlan id {OUTSIDE_VLAN}"
    with ExitStack() as partition:
        with lab.without_vlan("hv1", OUTSIDE_VLAN):
            until(is_cut_off, "the standby host misses its VLAN")
            lab.wait_for_active("hv3")
            partition.enter_context(lab.dropping(to_peers, from_peers, table="partition"))
            before = history(lab, "outside")
        until(lambda: not is_cut_off(), "the router replies again")
        assert bystander_loses_nothing(HANDOVER_TIME)
    assert bystander_loses_nothing(PROBATION_TIME + RETRY_INTERVAL)
    assert history(lab, "outside") == before
    assert lab.nat_works()


def test_an_empty_network_or_a_vlan_that_all_hosts_lose_moves_nothing(lab: NatSite) -> None:
    before = history(lab, "outside")
    with lab.downloads("postbox"):
        with lab.without_vlan("hv3", 103):
            lab.apply(WITH_EMPTY_NETWORK)
            time.sleep(COMPARE_TIME + HANDOVER_TIME)
            lab.apply(THREE_HOSTS)
        with lab.dropping(f"vlan id {DB_VLAN}"):
            check_status(lab, "of network db on host hv2 have lost the outside")
            time.sleep(COMPARE_TIME + HANDOVER_TIME)
        time.sleep(PROBATION_TIME + COMPARE_TIME)
    assert history(lab, "outside") == before


def test_a_host_without_an_inside_vlan_gets_no_nat_even_from_a_host_in_maintenance(lab: NatSite) -> None:
    before = history(lab, "wan")
    with lab.downloads("postbox"), lab.downloads("public"):
        with lab.without_vlan("hv3", DB_VLAN):
            check_status(lab, "does not carry VLAN 102")
            lab.wait_for_active("hv2")
            assert "host hv3 has lost a VLAN" in lab.changes("hv2")[-1]["message"]
            assert lab.nat_works()
            lab.on("hv1", "vswitchctl", "cluster", "maintenance", "hv2")
            lab.wait_for_active("hv1")
            assert lab.nat_works()
        lab.run("hv1", "vswitchctl", "cluster", "maintenance", "hv2", "--end")
        lab.wait_for_active("hv3")
    assert history(lab, "wan") == before
    until(lambda: lab.succeeds("hv1", "vswitchctl", "status"), "all is well")


@pytest.mark.parametrize("deaf", [2, 3], ids=["standby", "active"])
def test_a_deaf_host_without_the_database_leaves_nat_to_the_others(lab: NatSite, deaf: int) -> None:
    def guest_loses_nothing() -> bool:
        ping = "ping", "-q", "-i0.1", "-W2", f"-c{round(30 * MAC_REFRESH_INTERVAL)}", SERVER
        return " 0% packet loss" in lab.output("hv1", "ip", "netns", "exec", "guest", *ping)

    with unplugged(lab, f"mgmt{deaf}"), lab.dropping(f"oifname uplink{deaf}-0"):
        until(lambda: lab.active_hosts() == ["hv3", "hv2"], "the deaf host and another one are active")
        time.sleep(DOUBT_DELAY + HANDOVER_TIME)
        assert guest_loses_nothing()
    lab.wait_for_active("hv3")
    until(lab.nat_works, "both hosts reach the outside")
    time.sleep(PROBATION_TIME + RETRY_INTERVAL)
