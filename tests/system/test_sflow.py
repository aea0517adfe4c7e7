"""The key `sflow`, tested with a real collector."""

from pathlib import Path

import pytest
import yaml

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.sflow import (
    BRIDGE,
    HOST,
    SERVER,
    apply_sflow,
    await_sample,
    check_samples,
    remote_collector,
    set_host_address,
    write_topology,
)
from tests.support.traffic.pings import until_pinged
from tests.support.traffic.sflow_collector import collecting
from tests.support.waiting import until

LOOPBACK = "127.0.0.1"


def output_of(stack: Stack, *arguments: str) -> str:
    """Return both output streams of a command as one line."""
    result = stack.call(*arguments)
    return " ".join((result.stdout + result.stderr).split())


def create_row_by_hand(stack: Stack) -> str:
    row = ("--id=@row", "create", "sFlow", f'targets="{LOOPBACK}:6400"', "sampling=1", "agent=lo")
    return stack.vsctl("--", *row, "--", "set", "Bridge", BRIDGE, "sflow=@row", "fail_mode=standalone")


@pytest.mark.both_datapaths
@pytest.mark.ci
def test_the_collector_counts_the_packets(stack: Stack, tmp_path: Path) -> None:
    check_samples(stack, tmp_path)


def test_the_daemon_repairs_the_row_and_keeps_it_during_a_restart(stack: Stack, tmp_path: Path) -> None:
    with collecting(LOOPBACK) as first, collecting("::1", 6344) as second:
        apply_sflow(stack, tmp_path, collectors=["[::1]:6344", LOOPBACK], sampling=1, polling=7, header=96)
        columns = ("--columns=agent,targets,sampling,polling,header", "--bare", "list", "sFlow")
        expected = [LOOPBACK, f"{LOOPBACK}:6343", "[::1]:6344", "1", "7", "96"]
        for damage in (
            ("clear", "Bridge", BRIDGE, "sflow"),
            ("set", "sFlow", BRIDGE, f'targets="{LOOPBACK}:9"'),
            ("clear", "sFlow", BRIDGE, "sampling"),
            ("set", "sFlow", BRIDGE, "agent=lo"),
        ):
            stack.vsctl(*damage)
            until(lambda: stack.vsctl(*columns).split() == expected, f"the daemon undoes {damage}")
        row = stack.vsctl("list", "sFlow")
        stack.kill_daemon()
        await_sample(first)
        stack.cli("up")
        await_sample(second)
        until(lambda: stack.in_sync("sampled"), "the topology is in sync")
        assert stack.vsctl("list", "sFlow") == row
    stack.cli("destroy", "sampled", "--yes")
    assert stack.vsctl("list", "sFlow") == ""


def test_a_row_that_was_created_by_hand_is_left_alone(stack: Stack, tmp_path: Path) -> None:
    remedy = f"ovs-vsctl clear Bridge {BRIDGE} sflow"
    apply_sflow(stack, tmp_path, collectors=LOOPBACK)
    row = create_row_by_hand(stack)
    stack.vsctl("wait-until", "Bridge", BRIDGE, "fail_mode=secure")
    until(lambda: not stack.in_sync("sampled"), "the daemon reports the conflict")
    assert "sFlow settings that vswitchctl did not create" in output_of(stack, "status")

    stack.apply(write_topology(tmp_path))
    assert remedy in output_of(stack, "doctor")
    assert remedy in output_of(stack, "apply", str(write_topology(tmp_path, collectors=LOOPBACK)), "--yes")
    assert stack.in_sync("sampled"), "the refused file was not stored"
    assert stack.vsctl("get", "sFlow", BRIDGE, "_uuid", "agent", "external_ids").split() == [row, "lo", "{}"]
    with collecting(LOOPBACK, 6400) as collector:
        await_sample(collector)


def test_samples_follow_the_route_and_the_address_of_the_host(stack: Stack, tmp_path: Path) -> None:
    no_route = "the host has no route to the collector"
    with remote_collector() as collector:
        file = write_topology(tmp_path, sampling=1)
        plan = output_of(stack, "plan", str(file))
        assert "packet headers of all networks leave the host unencrypted" in plan and no_route in plan
        stack.apply(file)
        until(lambda: no_route in str(stack.get("/nodes")), "the bridge has a warning")
        assert no_route in output_of(stack, "doctor")
        for address in (HOST, "192.0.2.2"):
            set_host_address(address)
            assert await_sample(collector).agent == address
        until(lambda: no_route not in str(stack.get("/nodes")), "the warning disappears")


def test_packets_from_a_bonded_uplink_are_sampled(stack: Stack, tmp_path: Path) -> None:
    file = write_topology(tmp_path, collectors=LOOPBACK, sampling=1)
    document = yaml.safe_load(file.read_text())
    document["nodes"]["wan"] = {
        "kind": "uplink",
        "bridge": BRIDGE,
        "interface": ["wan0", "wan1"],
        "network": "web",
    }
    file.write_text(yaml.safe_dump(document))
    with (
        outsider("desk", "wan0", "10.1.0.50/24"),
        outsider("spare", "wan1", "10.1.0.51/24"),
        collecting(LOOPBACK) as collector,
    ):
        run("ip", "-n", "spare", "link", "set", "eth0", "down")
        stack.cli("apply", str(file), "--yes")
        until_pinged("desk", SERVER, "the bond forwards packets")
        assert await_sample(collector, "desk").source == "10.1.0.50"
        stack.cli("destroy", "sampled", "--yes")
