"""Mirrors on one host copy real packets, survive restarts, and appear in the reports."""

import json
import re
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios import mirrors
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.unixctl import Unixctl


@pytest.mark.parametrize(
    ("direction", "keys"),
    [
        pytest.param("both", ", acls: pings", marks=pytest.mark.ci),
        ("in", ""),
        ("out", ", port_security: false"),
        pytest.param("both", "", marks=pytest.mark.both_datapaths),
    ],
)
def test_the_sensor_gets_the_frames_of_the_source(
    shared: Stack, tmp_path: Path, direction: str, keys: str
) -> None:
    mirrors.apply_mirrors(shared, tmp_path, keys, web1=direction)
    mirrors.check_exact_copies(direction)
    mirrors.check_sensor_cannot_send()
    shared.cli("verify", "watched")


@pytest.mark.both_datapaths
def test_a_packet_between_two_sources_is_copied_once(shared: Stack, tmp_path: Path) -> None:
    mirrors.apply_mirrors(shared, tmp_path, web1="both", web2="both", db1="both")
    mirrors.check_no_duplicates()
    mirrors.check_sensor_cannot_send()
    shared.cli("verify", "watched")


def test_plan_and_verify_show_a_mirror_between_tenants(shared: Stack, tmp_path: Path) -> None:
    mirrors.apply_mirrors(shared, tmp_path)
    unmirrored_trace = shared.cli("trace", "web1", "db1")
    sentence = "a mirror copies the traffic of interface 'web1:eth0' to 'ids:eth0'"
    plan = shared.call("plan", str(mirrors.write_topology(tmp_path, web1="both")))
    assert f"tenant 'security' can read traffic of tenant 'red': {sentence}" in plan.stdout + plan.stderr
    mirrors.apply_mirrors(shared, tmp_path, web1="both")
    report = shared.cli("verify", "watched")
    assert f"tenant security can read traffic of tenant red: {sentence}" in report
    assert "no packet of tenant red" not in report and "no packet of tenant security" in report
    assert shared.cli("trace", "web1", "db1") == unmirrored_trace
    assert "network span" in shared.json("flows", "--table", "mirror_from")[0]["words"]


def test_verify_follows_a_copy_that_a_foreign_flow_redirects(shared: Stack, tmp_path: Path) -> None:
    mirrors.apply_mirrors(shared, tmp_path, db1="both")
    flows = shared.ofctl("--no-names", "dump-flows", "br-c", "table=0")
    (sensor_port,) = re.findall(r"priority=106,in_port=(\d+) actions=drop", flows)
    shared.ofctl("add-flow", "br-c", f"table=133,priority=999,cookie=7,actions=output:{sensor_port}")
    try:
        result = shared.call("verify", "watched")
    finally:
        shared.ofctl("del-flows", "br-c", "cookie=7/-1")
    assert "tenant red is NOT isolated from tenant security" in result.stdout + result.stderr


def test_a_broken_sensor_is_reported_and_leaves_the_source_alone(shared: Stack, tmp_path: Path) -> None:
    def faults() -> list[str]:
        problems = json.loads(shared.call("status", "--json").stdout)["problems"]
        return [problem["reason"] for problem in problems if problem["kind"] == "mirror"]

    mirrors.apply_mirrors(shared, tmp_path, web1="both")
    until(lambda: not faults(), "the mirror is healthy")
    file = mirrors.write_topology(tmp_path, web1="both")
    vm = 'kind: vm, domain: absent, tenant: security, bridge: br-c, interfaces: {"52:54:00:00:00:09"'
    text = file.read_text().replace("ids:eth0", "ids:52:54:00:00:00:09")
    file.write_text(text.replace("kind: namespace, tenant: security, bridge: br-c, interfaces: {eth0", vm))
    shared.call("apply", str(file), "--yes")
    until(faults, "status reports the missing sensor")
    assert "receives no mirrored packets, because it is not connected" in faults()[0]
    assert pings("web1", "10.2.0.4")


def test_a_mirror_survives_restarts(shared: Stack, tmp_path: Path) -> None:
    mirrors.apply_mirrors(shared, tmp_path, web1="both")
    shared.kill_daemon()
    mirrors.check_exact_copies("both")
    run("ip", "-n", "ids", "link", "delete", "eth0")
    assert pings("web1", "10.2.0.4"), "the source does not depend on the sensor"
    shared.cli("up")
    until(lambda: shared.in_sync("watched"), "the daemon has created the sensor's port again")
    Unixctl(shared.rundir)("revalidator/purge")
    mirrors.check_exact_copies("both")
    kill(int((shared.rundir / "ovs-vswitchd.pid").read_text()))
    until_pinged("web1", "10.2.0.4", "Open vSwitch forwards again")
    until(lambda: shared.in_sync("watched"), "all flows are back")
    Unixctl(shared.rundir)("revalidator/purge")
    mirrors.check_exact_copies("both")
