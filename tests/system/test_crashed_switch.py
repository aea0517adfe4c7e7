"""A removed bridge leaves no device behind when ovs-vswitchd crashes, and takes no foreign one with it."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack, kill
from tests.support.waiting import until

stack = fresh_stack


def apply_bridge(stack: Stack, directory: Path, name: str) -> None:
    file = directory / f"{name}.yaml"
    file.write_text(f"name: {name}\nnodes:\n  br-{name}: {{kind: bridge}}\n")
    stack.apply(file)


@pytest.mark.both_datapaths
def test_a_crash_during_the_removal_of_a_bridge_frees_its_name(stack: Stack, tmp_path: Path) -> None:
    apply_bridge(stack, tmp_path, "gone")
    apply_bridge(stack, tmp_path, "kept")
    pid = int((stack.rundir / "ovs-vswitchd.pid").read_text())

    with ThreadPoolExecutor(1) as thread:
        os.kill(pid, signal.SIGSTOP)
        try:
            destroying = thread.submit(stack.cli, "destroy", "gone", "--yes")
            until(lambda: "br-gone" not in stack.vsctl("list-br"), "the database has lost the bridge")
        finally:
            kill(pid)
        destroying.result()

    until(lambda: "br-gone" not in run("ip", "-o", "link"), "the bridge's device is gone")
    assert "br-kept" in run("ip", "-o", "link")
    apply_bridge(stack, tmp_path, "gone")


def test_a_device_that_the_switch_could_not_open_survives_its_bridge(stack: Stack, tmp_path: Path) -> None:
    apply_bridge(stack, tmp_path, "gone")
    stack.cli("down")
    run("ip", "tuntap", "add", "br-gone", "mode", "tap", "multi_queue")
    try:
        stack.cli("up")
        until(lambda: "could not" in stack.vsctl("get", "interface", "br-gone", "error"), "the switch fails")
        stack.cli("destroy", "gone", "--yes")
        assert "br-gone" in run("ip", "-o", "link")
    finally:
        run("ip", "tuntap", "del", "br-gone", "mode", "tap", "multi_queue")
