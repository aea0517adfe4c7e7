"""A tenant that opens connections without end harms itself alone, and doctor names the interface."""

from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.acl import inside, pings
from tests.support.scenarios.shared_table import FLOOD, TENANTS, findings, kernel_number, limits
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

stack = fresh_stack


TABLE = 1000
USERSPACE_TABLE = 3_000_000


@pytest.fixture(autouse=True)
def standing_limits(stack: Stack, datapath: str) -> None:
    """Give the kernel datapath the limits of the userspace datapath. tests/kernel tests its default."""
    if datapath == "system":
        stack.env["VSWITCHCTL_CONNECTION_LIMITS"] = "always"
        stack.cli("restart")


def apply_and_restart_the_switch(stack: Stack, file: Path, table: int) -> None:
    """Check that each interface gets an eighth of the table, also from a switch that is started anew."""
    file.write_text(TENANTS)
    stack.apply(file)
    until(lambda: limits(stack) == [table // 8] * 2, "an eighth of the table for each")
    kill(int((stack.rundir / "ovs-vswitchd.pid").read_text()))
    stack.cli("up")
    until(lambda: limits(stack) == [table // 8] * 2, "a switch that is started anew has them, too")


def test_who_fills_the_table_has_a_part_of_it(stack: Stack, tmp_path: Path, datapath: str) -> None:
    if datapath == "netdev":
        apply_and_restart_the_switch(stack, tmp_path / "shared-table.yaml", USERSPACE_TABLE)
        appctl(stack, "dpctl/ct-set-maxconns", str(TABLE))
        until(lambda: limits(stack) == [TABLE // 8] * 2, "the parts follow the size of the table")
        run(*inside("st-r1", FLOOD, str(2 * TABLE)))
        assert int(appctl(stack, "dpctl/ct-get-nconns")) < TABLE // 4
    else:  # Only the initial network namespace may resize the kernel's table.
        table = kernel_number("nf_conntrack_max")
        apply_and_restart_the_switch(stack, tmp_path / "shared-table.yaml", table)
        until_pinged("st-b1", "10.10.0.12", "the switch forwards again")
        run(*inside("st-r1", FLOOD, str(table // 3)))
        assert kernel_number("nf_conntrack_count") < table // 4
    assert pings("st-b1", "10.10.0.12"), "the other tenant opens connections as ever"
    (found,) = findings(stack)
    assert found["entity"] == "interfaces/st-r1:eth0"
    assert "vswitchctl conns st-r1:eth0" in found["remedy"]
    assert "st-r1:eth0" in stack.cli("conns", "st-r1:eth0")
    if datapath == "netdev":
        appctl(stack, "dpctl/ct-set-maxconns", str(20 * TABLE))
        until(lambda: not findings(stack), "what doctor says to do helps")


def test_who_shares_the_table_with_no_other_tenant_has_all_of_it(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "shared-table.yaml"
    file.write_text(TENANTS)
    stack.apply(file)
    until(lambda: len(limits(stack)) == 2, "two tenants share it")
    file.write_text(TENANTS.replace(", acls: asks", ""))
    stack.apply(file)
    until(lambda: not limits(stack), "one interface with tracked connections is left")


def test_the_setting_turns_the_limits_off(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "shared-table.yaml"
    file.write_text(TENANTS)
    stack.apply(file)
    until(lambda: len(limits(stack)) == 2, "two tenants share the table")
    stack.env["VSWITCHCTL_CONNECTION_LIMITS"] = "off"
    stack.cli("restart")
    until(lambda: not limits(stack), "the limits of the earlier daemon are removed")
    stack.cli("restart")
    assert not limits(stack), "a daemon that stops leaves no limits behind"
