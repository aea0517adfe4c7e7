"""Timeout policies and the copies of a standby host, on a real switch whose clock the tests put forward."""

import threading
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.waiting import until
from vswitchctl.drivers.conntrack.select import Leaving, TransferredConnections, find_missing_connections
from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.ovsdb import zone_timeouts
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.drivers.ovsdb.zone_limits import StoredLimits
from vswitchctl.drivers.ovsdb.zone_timeouts import set_zone_timeouts
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.features.nat import standby_connections as nat_standby
from vswitchctl.model.state.conntrack import Connection, Ends
from vswitchctl.model.state.holders import Holder, InstalledHolders
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.snapshot import Snapshot

pytestmark = pytest.mark.ci

UDP = Connection("udp", Ends("10.1.0.2", "10.9.0.1", 5000, 53), Ends("10.9.0.1", "192.0.2.7", 53, 6000))
TCP = UDP._replace(protocol="tcp")


class Switch:
    def __init__(self, ovs, driver) -> None:
        self.ovs, self.driver = ovs, driver
        self.remote = f"unix:{ovs.rundir}/db.sock"
        self.add_bridge("br0")

    def add_bridge(self, name) -> None:
        self.ovs.vsctl("add-br", name, "--", "set", "bridge", name, "datapath_type=netdev")
        self.driver.connect([name])
        self.conntrack = Conntrack("netdev", name, self.driver, Unixctl(self.ovs.rundir))

    def set_timeouts(self, *zones) -> None:
        until(lambda: set_zone_timeouts(self.remote, {"netdev": set(zones)}).complete, "the policy is set")
        self.ovs.vsctl("set", "Open_vSwitch", ".", f"external_ids:zones='{sum(zones)}'")  # This waits.

    def seconds_left(self, zone) -> int:
        entry = self.ovs.appctl("dpctl/dump-conntrack", "-s", f"zone={zone}")
        return int(entry.partition("timeout=")[2].split(",")[0] or 0)

    def zones_with_long_timeout(self) -> list[int]:
        for zone in (1, 2, 3):
            self.conntrack.empty(zone)
            self.conntrack.inject(zone, [UDP])
        return [zone for zone in (1, 2, 3) if self.seconds_left(zone) >= 120]


@pytest.fixture
def switch(make_ovs):
    ovs = make_ovs(dummy=True)
    driver = OpenFlowDriver(ovs.rundir)
    try:
        yield Switch(ovs, driver)
    finally:
        driver.close()


def test_exactly_the_named_zones_get_the_policy(switch) -> None:
    for zones in ([1, 2], [2, 3], []):
        switch.set_timeouts(*zones)
        assert switch.zones_with_long_timeout() == zones
    assert not switch.ovs.vsctl("list", "Datapath").strip()


def test_timeouts_and_stored_limits_share_the_row_of_a_zone(switch) -> None:
    """Before release 3.3, the database has no limits, and the commands set all of them."""
    stored = StoredLimits(lambda: switch.remote)
    limits = ZoneLimits("netdev", Unixctl(switch.ovs.rundir), stored)

    def has_reached(wanted):
        present = {zone: count.most for zone, count in limits.read([1, 2, 3]).items() if count.most}
        limits.replace(present, wanted)
        return present == wanted

    switch.set_timeouts(1)
    until(lambda: has_reached({3: 30}), "a command has set the limit")
    has_column = "limit" in switch.ovs.vsctl("list", "CT_Zone")
    if has_column:
        switch.ovs.vsctl("set-zone-limit", "netdev", "9", "90")
    until(lambda: has_reached({1: 10, 2: 20}), "the limits have changed")
    switch.set_timeouts(1, 2)
    assert switch.zones_with_long_timeout() == [1, 2] and has_reached({1: 10, 2: 20})

    switch.ovs.vsctl("del-br", "br0")
    switch.add_bridge("br1")
    until(lambda: has_reached({1: 10, 2: 20}), "a new datapath has the limits")
    switch.set_timeouts(1, 2)
    until(lambda: has_reached({2: 20, 3: 30}), "the limits have changed again")
    stored.clear()
    assert switch.zones_with_long_timeout() == [1, 2]
    switch.set_timeouts()
    assert switch.ovs.vsctl("list", "CT_Zone").count("_uuid") == has_column


def test_the_policy_returns_after_the_last_bridge_was_replaced(switch) -> None:
    switch.set_timeouts(1)
    switch.ovs.vsctl("del-br", "br0")
    switch.add_bridge("br1")
    switch.set_timeouts(1)
    until(lambda: switch.zones_with_long_timeout() == [1], "the zone has the policy again")


def test_an_edited_policy_is_corrected(switch) -> None:
    switch.set_timeouts(1)
    correct = switch.ovs.vsctl("list-zone-tp", "netdev")
    policy = switch.ovs.vsctl("--bare", "--columns=_uuid", "list", "CT_Timeout_Policy").strip()
    switch.ovs.vsctl("set", "CT_Timeout_Policy", policy, "timeouts:udp_first=1", "timeouts:icmp_first=1")
    switch.set_timeouts(1)
    assert switch.ovs.vsctl("list-zone-tp", "netdev") == correct


def test_setting_timeouts_leaves_no_descriptor_open(switch) -> None:
    switch.set_timeouts(1)
    descriptors = len(list(Path("/proc/self/fd").iterdir()))
    for zone in (2, 3, 3):
        switch.set_timeouts(zone)
    assert len(list(Path("/proc/self/fd").iterdir())) <= descriptors


def test_the_driver_keeps_one_connection_while_zones_need_the_policy(switch) -> None:
    with closing(OvsdbDriver(switch.remote)) as driver:
        driver.read()
        threads = set(threading.enumerate())
        until(lambda: driver.set_zone_timeouts({"netdev": {1}}).complete, "the policy is set")
        replica_threads = set(threading.enumerate()) - threads
        assert replica_threads

        switch.ovs.vsctl("del-br", "br0")
        switch.add_bridge("br1")
        until(lambda: driver.set_zone_timeouts({"netdev": {1, 3}}).complete, "the policy is set again")
        until(lambda: switch.zones_with_long_timeout() == [1, 3], "the zones have the policy")
        assert all(thread.is_alive() for thread in replica_threads)

        driver.set_zone_timeouts({})
        until(lambda: not any(thread.is_alive() for thread in replica_threads), "the connection is closed")


def test_a_zone_that_another_program_adds_during_the_write_stays(switch, monkeypatch) -> None:
    switch.set_timeouts(1)
    plan = zone_timeouts._plan_transactions

    def plan_and_interfere(*arguments):
        transactions = plan(*arguments)
        switch.ovs.vsctl("--may-exist", "add-zone-tp", "netdev", "zone=2", "udp_multiple=7")
        return transactions

    monkeypatch.setattr(zone_timeouts, "_plan_transactions", plan_and_interfere)
    set_zone_timeouts(switch.remote, {"netdev": {1, 2, 3}})
    assert "Zone:2, Timeout Policies: udp_multiple=7" in switch.ovs.vsctl("list-zone-tp", "netdev")
    until(lambda: switch.zones_with_long_timeout() == [1, 3], "the other zones have the policy")


def test_the_policy_of_another_program_stays(switch) -> None:
    switch.set_timeouts(1)
    switch.ovs.vsctl("add-zone-tp", "netdev", "zone=2", "udp_multiple=7")
    assert set_zone_timeouts(switch.remote, {"netdev": {1, 2}}).foreign_zones == {2}
    switch.set_timeouts()
    assert switch.ovs.vsctl("list-zone-tp", "netdev").strip() == "Zone:2, Timeout Policies: udp_multiple=7"


def test_a_standby_keeps_an_unchanged_tcp_connection_until_it_ends(switch, monkeypatch) -> None:
    clock = SimpleNamespace(seconds=0.0, monotonic=lambda: clock.seconds)
    monkeypatch.setattr(nat_standby, "time", clock)
    router = Holder(Owner("site", "routers/edge"))
    loop = SimpleNamespace(snapshot=lambda: Snapshot(holders=InstalledHolders({1: router})))
    standby = nat_standby.NatStandby(loop, None, None)
    rules = SimpleNamespace(has=lambda _: True)
    local = nat_standby.LocalRouter(router, 1, SimpleNamespace(floating=()), None, rules)
    copy = nat_standby._Copy("hv1", rules=rules)

    def copy_after_an_hour(**change) -> None:
        nonlocal copy
        clock.seconds += 3600
        switch.ovs.appctl("time/warp", "3600000")
        reply = Leaving(reading="1", since=copy.reading), TransferredConnections(**change)
        monkeypatch.setattr(nat_standby, "request_connections", lambda *_: reply)
        copy = standby._transfer(switch.conntrack, local, copy, is_active=False)

    copy_after_an_hour(connections=(TCP,))
    for _ in range(26):
        copy_after_an_hour()
        assert switch.seconds_left(1) > 23.5 * 3600
    switch.conntrack.empty(1)
    copy_after_an_hour()
    assert find_missing_connections([TCP], switch.conntrack.read(1)) == ()
    copy_after_an_hour(ended=(TCP,))
    assert not switch.conntrack.read(1)
