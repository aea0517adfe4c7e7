"""Routine changes and half-broken hosts must not interrupt NAT on a shared LAN."""

import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from tests.support.installed.sockets import listen, open_socket
from tests.support.lab.nat_site import FIRST, FLOATING, SECOND, SERVER, TOPOLOGY, WITH_APP, NatSite, unplugged
from tests.support.waiting import until
from vswitchctl.features.lan.uplink_timers import HANDOVER_TIME, PROBATION_TIME
from vswitchctl.runtime.time_scale import scaled


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatSite]:
    with NatSite(tmp_path_factory.mktemp("election")).running() as lab:
        lab.connect_router()
        yield lab


@pytest.fixture
def lab(shared_lab: NatSite) -> NatSite:
    shared_lab.wait_for_active(FIRST)
    return shared_lab


def test_adding_or_losing_another_network_leaves_nat_alone(lab: NatSite) -> None:
    before = [lab.changes(host) for host in (FIRST, SECOND)]
    with lab.dropping("vlan id 103"):
        assert "moves the gateway" not in lab.apply(WITH_APP)
        time.sleep(HANDOVER_TIME)
        assert lab.nat_works()
        lab.apply(TOPOLOGY)
    with lab.dropping("vlan id 102"):
        until(lambda: lab.gateway_health()[SECOND, "networks/db"] == "degraded", "the VLAN is missed")
        for host in (FIRST, SECOND):
            until(
                lambda host=host: lab.changes(host, "db")[-1]["kind"] == "gateway.taken", "each side has db"
            )
    assert [lab.changes(host) for host in (FIRST, SECOND)] == before


def test_a_dead_router_moves_no_gateway(lab: NatSite) -> None:
    before = [lab.changes(host) for host in (FIRST, SECOND)]
    with lab.dropping("iifname trunk-far"):
        until(lambda: not lab.succeeds("hv1", "vswitchctl", "status"), "the router is missed")
    assert [lab.changes(host) for host in (FIRST, SECOND)] == before


def test_a_host_takes_the_gateway_back_only_with_its_vlan_and_without_loss(lab: NatSite) -> None:
    known = len(lab.changes(FIRST))
    lab.site.run("ip", "link", "set", "uplink2-0", "down")
    lab.wait_for_active(SECOND)
    assert "host hv2 sends no heartbeats" in lab.changes(SECOND)[-1]["message"]
    (left,) = lab.changes(FIRST)[known:]
    assert "has no carrier" in left["message"]
    known = len(lab.changes(SECOND))
    with lab.without_vlan("hv2", 100):
        lab.site.run("ip", "link", "set", "uplink2-0", "up")
        time.sleep(PROBATION_TIME + HANDOVER_TIME)
        assert lab.succeeds(SECOND, "ip", "netns", "exec", "guest", "ping", "-c1", "-W2", SERVER)
        assert lab.changes(SECOND)[known:] == []
        assert lab.gateway_health()[FIRST, "networks/outside"] == "down"
    repaired = time.monotonic()
    with lab.downloads():
        lab.wait_for_active(FIRST)
    assert time.monotonic() - repaired > PROBATION_TIME


def test_the_gateway_of_an_inside_lan_leaves_a_host_without_the_outside(lab: NatSite) -> None:
    lab.site.machine("nas", 102, "10.2.0.50/24", routes={"default": "10.2.0.1"})
    lab.wait_for_active(SECOND, "db")
    until(lambda: lab.site.pings("nas", SERVER), "the machine on the LAN reaches the outside")
    with lab.without_vlan(SECOND, 100):
        lab.wait_for_active(FIRST, "db")
        until(lambda: lab.site.pings("nas", SERVER), "it reaches the outside again", scaled(5))
    lab.wait_for_active(SECOND, "db")


def test_an_idle_standby_copies_the_first_connection_in_time(lab: NatSite) -> None:
    appctl = "env", "OVS_RUNDIR=/run/vswitchctl/ovs", "ovs-appctl"
    lab.run(FIRST, *appctl, "dpctl/flush-conntrack")
    time.sleep(16)
    guest = lab.machine(SECOND).path("/run/netns/guest")
    with listen(lab.site.namespace("router"), SERVER, 9001), open_socket(guest) as client:
        client.connect((SERVER, 9001))
        until(lambda: "dport=9001" in lab.run(SECOND, *appctl, "dpctl/dump-conntrack"), "it is copied", 15)


def test_two_active_hosts_are_an_outage(lab: NatSite) -> None:
    with lab.dropping("ether daddr 01:23:20:00:00:30"):
        until(
            lambda: "both perform NAT" in " ".join(lab.output("hv1", "vswitchctl", "status").split()),
            "it is named",
        )
        assert lab.gateway_health()[SECOND, "networks/outside"] == "down"


def test_renaming_the_lan_is_planned_and_announced(lab: NatSite) -> None:
    assert lab.site.pings("router", FLOATING)
    with lab.downloads():
        plan = lab.apply(TOPOLOGY.replace("rack:", "shelf:"))
        lab.wait_for_active(SECOND)
        assert "moves the gateway of network outside from host hv2 to host hv1" in plan
        mac_changes = plan.partition("changes and announces the MAC address of ")[2].partition(" on the LAN")[
            0
        ]
        assert FLOATING in mac_changes.split(", ")
        assert lab.site.pings("router", FLOATING)
        lab.apply(TOPOLOGY)
        lab.wait_for_active(FIRST)


def test_maintenance_loses_no_connection_and_survives_a_restart(lab: NatSite) -> None:
    with lab.downloads():
        lab.on("hv1", "vswitchctl", "cluster", "maintenance", FIRST)
        lab.wait_for_active(SECOND)
        assert "host hv2 is in maintenance" in lab.changes(SECOND)[-1]["message"]
        known = lab.changes(SECOND)
        lab.run(FIRST, "vswitchctl", "restart")
        until(lambda: lab.in_sync(FIRST), "the daemon is back")
        assert not lab.is_active(FIRST)
        lab.machine(FIRST).cut_power()
    with lab.downloads():
        lab.ok("heal")
        until(lambda: lab.in_sync(FIRST), "the host is back")
        assert lab.changes(SECOND) == known
        lab.run("hv1", "vswitchctl", "cluster", "maintenance", FIRST, "--end")
        lab.wait_for_active(FIRST)


def test_a_daemon_that_is_stopped_during_a_takeover_completes_it(lab: NatSite) -> None:
    machine = lab.machine(FIRST)
    with unplugged(lab, "uplink2-0"):
        lab.wait_for_active(SECOND)
    with lab.downloads():
        until(lambda: lab.is_active(FIRST), "the probation ends", 4 * PROBATION_TIME)
        taken = datetime.fromisoformat(lab.changes(FIRST)[-1]["time"])
        machine.kill("daemon", signal.SIGTERM)
        assert (datetime.now(UTC) - taken).total_seconds() > 0.8 * HANDOVER_TIME
        until(lambda: not lab.is_active(SECOND), "the other host yields")
        assert lab.nat_works()
    lab.ok("heal")
    until(lambda: lab.in_sync(FIRST), "the daemon is back")


def test_a_dead_host_is_no_fault_of_the_vlans_and_returns_on_probation(lab: NatSite) -> None:
    lab.machine(FIRST).cut_power()
    until(lambda: lab.is_active(SECOND), "the standby host takes over")
    vlans = lab.api(SECOND, "/health?kind=vlan&host=.")
    assert {view["health"] for view in vlans} == {"unchecked"}
    began = time.monotonic()
    with lab.downloads():
        lab.ok("heal")
        until(lambda: not lab.is_active(SECOND), "the gateway moves back", scaled(60))
    assert time.monotonic() - began > PROBATION_TIME
