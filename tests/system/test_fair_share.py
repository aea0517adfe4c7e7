"""A tenant that opens connections without end harms itself alone, and doctor names the interface."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.acl import inside, pings
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

stack = fresh_stack


TENANTS = """
name: shared-table
tenants: {red: {}, blue: {}}
networks: {st-r: {tenant: red, subnets: [10.10.0.0/24]}, st-b: {tenant: blue, subnets: [10.10.0.0/24]}}
nodes:
  st-a: {kind: bridge}
  st-r1: {kind: namespace, tenant: red, interfaces: {eth0: {network: st-r, ip: 10.10.0.11/24, acls: any}}}
  st-r2: {kind: namespace, tenant: red, interfaces: {eth0: {network: st-r, ip: 10.10.0.12/24}}}
  st-b1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: st-b, ip: 10.10.0.11/24, acls: asks}}}
  st-b2: {kind: namespace, tenant: blue, interfaces: {eth0: {network: st-b, ip: 10.10.0.12/24}}}
acls:
  any: [{direction: in, action: allow}, {direction: out, action: allow}]
  asks: [{direction: in, action: deny}]
links:
  - {ends: ["st-r1:eth0", st-a]}
  - {ends: ["st-r2:eth0", st-a]}
  - {ends: ["st-b1:eth0", st-a]}
  - {ends: ["st-b2:eth0", st-a]}
"""
FLOOD = """
import socket, sys
for port in range(20000, 20000 + int(sys.argv[1])):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sending:
        sending.sendto(b"x", ("10.10.0.12", port))
"""
TABLE = 1000
USERSPACE_TABLE = 3_000_000
KERNEL_SETTINGS = Path("/proc/sys/net/netfilter")


def limits(stack: Stack) -> list[str]:
    return [line.split(",")[1] for line in appctl(stack, "dpctl/ct-get-limits").splitlines() if "," in line]


def apply_and_restart_the_switch(stack: Stack, file: Path, table: int) -> None:
    """Check that each interface gets an eighth of the table, also from a switch that is started anew."""
    file.write_text(TENANTS)
    stack.apply(file)
    until(lambda: limits(stack) == [f"limit={table // 8}"] * 2, "an eighth of the table for each")
    kill(int((stack.rundir / "ovs-vswitchd.pid").read_text()))
    stack.cli("up")
    until(lambda: limits(stack) == [f"limit={table // 8}"] * 2, "a switch that is started anew has them, too")


def test_who_fills_the_table_has_a_part_of_it(stack: Stack, tmp_path: Path, datapath: str) -> None:
    if datapath == "netdev":
        apply_and_restart_the_switch(stack, tmp_path / "shared-table.yaml", USERSPACE_TABLE)
        appctl(stack, "dpctl/ct-set-maxconns", str(TABLE))
        until(lambda: limits(stack) == [f"limit={TABLE // 8}"] * 2, "the parts follow the size of the table")
        run(*inside("st-r1", FLOOD, str(2 * TABLE)))
        assert int(appctl(stack, "dpctl/ct-get-nconns")) < TABLE // 4
    else:  # Only the initial network namespace may resize the kernel's table.
        table = int((KERNEL_SETTINGS / "nf_conntrack_max").read_text())
        apply_and_restart_the_switch(stack, tmp_path / "shared-table.yaml", table)
        until_pinged("st-b1", "10.10.0.12", "the switch forwards again")
        run(*inside("st-r1", FLOOD, str(table // 3)))
        assert int((KERNEL_SETTINGS / "nf_conntrack_count").read_text()) < table // 4
    assert pings("st-b1", "10.10.0.12"), "the other tenant opens connections as ever"
    (found,) = full(stack)
    assert found["entity"] == "interfaces/st-r1:eth0"
    assert "vswitchctl conns st-r1:eth0" in found["remedy"]
    assert "st-r1:eth0" in stack.cli("conns", "st-r1:eth0")
    if datapath == "netdev":
        appctl(stack, "dpctl/ct-set-maxconns", str(20 * TABLE))
        until(lambda: not full(stack), "what doctor says to do helps")


def test_who_shares_the_table_with_no_other_tenant_has_all_of_it(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "shared-table.yaml"
    file.write_text(TENANTS)
    stack.apply(file)
    until(lambda: len(limits(stack)) == 2, "two tenants share it")
    file.write_text(TENANTS.replace(", acls: asks", ""))
    stack.apply(file)
    until(lambda: not limits(stack), "one interface with tracked connections is left")


def full(stack: Stack) -> list[dict[str, str]]:
    return [one for one in stack.json("doctor") if one["check"] == "connections of an interface"]
