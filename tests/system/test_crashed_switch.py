"""A crash of ovs-vswitchd in the middle of a change leaves nothing behind."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, kill
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths


def test_a_crash_during_the_removal_of_a_bridge_frees_its_name(stack: Stack, tmp_path: Path) -> None:
    for name in ("gone", "kept"):
        (tmp_path / f"{name}.yaml").write_text(f"name: {name}\nnodes:\n  br-{name}: {{kind: bridge}}\n")
        stack.apply(tmp_path / f"{name}.yaml")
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
    stack.apply(tmp_path / "gone.yaml")
