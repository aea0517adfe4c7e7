"""The kernel datapath has connection limits only while a tenant could otherwise exhaust the table."""

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import inside, pings
from tests.support.scenarios.shared_table import (
    FLOOD,
    TENANTS,
    findings,
    keep_udp_connections,
    kernel_number,
    limits,
)
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.daemon.launch import stop_daemon
from vswitchctl.drivers.conntrack.kernel import put
from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.features.conntrack.table_sharing import LimitsOnDemand
from vswitchctl.features.conntrack.zone_limits import UPDATE_INTERVAL
from vswitchctl.model.state.conntrack import Connection, Ends
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.resources import Owner
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

pytestmark = pytest.mark.timeout(300)

stack = fresh_stack


@pytest.fixture
def table(stack: Stack, tmp_path: Path) -> Iterator[int]:
    """Apply the topology of two tenants, and yield the size of the kernel's table."""
    file = tmp_path / "shared-table.yaml"
    file.write_text(TENANTS)
    stack.apply(file)
    for namespace in ("st-r1", "st-b1"):
        until_pinged(namespace, "10.10.0.12", "the switch forwards")
    with keep_udp_connections():
        yield kernel_number("nf_conntrack_max")
    appctl(stack, "dpctl/flush-conntrack")


def total() -> int:
    return kernel_number("nf_conntrack_count")


def zone_of_flooder(stack: Stack) -> int:
    run(*inside("st-r1", FLOOD, "1"))
    (line,) = (one for one in appctl(stack, "dpctl/dump-conntrack").splitlines() if "dport=20000" in one)
    return int(line.partition("zone=")[2].partition(",")[0])


def fill(zone: int, count: int, protocol: str = "tcp") -> None:
    """Create established connections, which the kernel never drops to make room for new ones."""
    peers = ((f"10.20.{number >> 15}.1", 1024 + number % (1 << 15)) for number in range(count))
    pairs = ((Ends("10.10.0.11", ip, port, 80), Ends(ip, "10.10.0.11", 80, port)) for ip, port in peers)
    put([Connection(protocol, *pair) for pair in pairs], zone)


def test_limits_begin_before_a_flood_fills_the_table_and_end_with_it(stack: Stack, table: int) -> None:
    run(*inside("st-r1", FLOOD, str(table // 4)))
    assert total() >= table // 4 and not limits(stack), "a busy interface pays for no limit"
    run(*inside("st-r1", FLOOD, str(table * 3 // 4)))
    assert table // 2 < total() < table * 5 // 8
    assert limits(stack) == [table // 16] * 2
    assert pings("st-b1", "10.10.0.12"), "the other tenant still opens connections"
    assert [one["entity"] for one in findings(stack)] == ["interfaces/st-r1:eth0"]
    assert "nf_conntrack_max" in findings(stack, "connection limits")[0]["remedy"]
    appctl(stack, "dpctl/flush-conntrack")
    until(lambda: not limits(stack), "the limits end")
    assert not findings(stack) and not findings(stack, "connection limits")


def test_a_stopped_daemon_leaves_limits_behind(stack: Stack, table: int) -> None:
    zone = zone_of_flooder(stack)

    def counted() -> int:
        return int(appctl(stack, "dpctl/ct-get-limits", f"zone={zone}").rpartition("count=")[2])

    stop_daemon(Settings(run_dir=stack.run_dir, state_dir=stack.state_dir))
    assert limits(stack) == [table // 16] * 2
    run(*inside("st-r1", FLOOD, str(table // 8)))
    assert total() < table // 16 + 100
    stack.cli("up")
    until(lambda: not limits(stack), "the next daemon removes the limits")
    assert counted() >= table // 16
    appctl(stack, "dpctl/flush-conntrack")
    time.sleep(UPDATE_INTERVAL + scaled(2))  # Polling would make the kernel forget them too.
    assert counted() < table // 16 - 500, "the daemon makes the kernel forget the ended connections"


def test_a_tenant_that_has_filled_the_table_unobserved_loses_its_excess(stack: Stack, table: int) -> None:
    zone = zone_of_flooder(stack)
    os.kill(stack.daemon_pid(), signal.SIGSTOP)
    try:
        appctl(stack, "dpctl/flush-conntrack")
        fill(zone, table // 4)
        fill(zone, table, "udp")
        assert total() >= table - 100
    finally:
        os.kill(stack.daemon_pid(), signal.SIGCONT)
    until(lambda: "were deleted to make room" in stack.log(), "the daemon makes room")
    assert abs(total() - table // 2) < 100
    assert appctl(stack, "dpctl/dump-conntrack").count("tcp,") == table // 4, "lasting connections go last"
    assert pings("st-b1", "10.10.0.12")


def test_six_thousand_interfaces_get_limits_and_lose_them(stack: Stack, table: int) -> None:
    zones = range(1000, 7000)
    owners = {zone: Holder(Owner("many", f"interfaces/vm{zone}:0"), f"t{zone % 2}") for zone in zones}
    driver = ZoneLimits("system", Unixctl(stack.rundir))
    sharing = LimitsOnDemand(driver)
    assert not sharing.update(owners)
    fill(1001, table // 2)
    assert sharing.check() == 0
    sharing.update(owners)
    counts = driver.read(zones)
    assert len(counts) == len(zones) and all(count.most for count in counts.values())
    assert counts[1001].most == table // 16, "the busy interface gets the spare entries at once"
    appctl(stack, "dpctl/flush-conntrack")
    sharing.update(owners)
    assert not any(count.most for count in driver.read(zones).values())
