"""Runs ovs-appctl on the Open vSwitch of a running stack."""

from tests.support.commands import run
from tests.support.daemon.stack import Stack


def appctl(stack: Stack, *command: str) -> str:
    pid = (stack.rundir / "ovs-vswitchd.pid").read_text().strip()
    return run("ovs-appctl", "-t", str(stack.rundir / f"ovs-vswitchd.{pid}.ctl"), *command)
