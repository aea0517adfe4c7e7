"""A guest's port of a Linux bridge: it meets nothing there while it is plugged, and is as before after."""

import sys
from typing import Any

import pytest

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.vms.libvirt_networks import NAT, TOPOLOGY, A, start_network
from tests.support.vms.nics import nics
from tests.support.waiting import until

GUARD = "from vswitchctl.drivers.netlink.bridge_guard import is_guarded, unguard; {}"

B = "52:54:00:aa:00:02"


def port(host: Hypervisor, device: str) -> Any:
    """What the kernel says of a device as a port of its Linux bridge."""
    return host.links()[device]["linkinfo"].get("info_slave_data", {})


@pytest.mark.both_datapaths
def test_it_meets_nothing_there_while_libvirtd_starts_without_the_daemon(
    host: Hypervisor, stack: HypervisorStack, datapath: str
) -> None:
    """libvirtd puts each TAP back into the bridge of its XML; machines of other tenants may be there."""
    host.run("ip", "link", "add", "lan0", "type", "bridge")
    host.run("ip", "address", "add", "10.1.0.254/24", "dev", "lan0")
    host.run("ip", "link", "set", "lan0", "up")
    stack.apply_text(TOPOLOGY)  # no plan sees what a domain has that is defined later
    host.define("a1", Nic(A, "10.1.0.1/24", "bridge", "lan0", extra="<port isolated='yes'/>"))
    console = host.boot("a1")
    tap = host.tap("a1", A)
    reached = "ping", "-c2", "-W1", "10.1.0.1"
    until(lambda: host.succeeds(*reached), "the host reaches it by the Linux bridge")
    nic = f"interfaces/a1:{A}"
    said = "libvirt's port isolation has no effect on Open vSwitch"
    until(lambda: stack.entity("t", nic)[1].startswith(said), "why it stays there")
    assert stack.entity("t", nic)[0] == "pending"
    until(lambda: stack.get("/health?kind=vm-interface&faults=true"), "the refused NIC is a fault")
    problem, *other_problems = stack.json("status", code=1)["problems"]
    assert other_problems == []
    assert f"is not connected to network web: {said}" in problem["reason"]
    assert host.master(tap) == "lan0" and port(host, tap)["isolated"]
    text = TOPOLOGY.replace("ip: 10.1.0.1/24}", "ip: 10.1.0.1/24, acls: all}")
    stack.apply_text(
        text + "acls: {all: [{direction: in, action: allow}, {direction: out, action: allow}]}\n"
    )
    until(host.pings, "its network reaches it")

    stack.kill_daemon()
    host.run(sys.executable, "-c", GUARD.format("unguard()"))  # as `nft flush ruleset` does
    stack.cli("up")
    until(
        lambda: host.run(sys.executable, "-c", GUARD.format("print(is_guarded())")) == "True\n", "it is back"
    )
    stack.kill_daemon()
    host.kill_libvirtd()
    host.start_libvirtd()
    until(lambda: host.master(tap) == "lan0", "libvirtd has put it back")
    assert not host.succeeds(*reached)
    if datapath == "netdev":
        assert host.answers()
    else:
        # libvirt deletes a port of the kernel datapath (virNetDevTapReattachBridge in virnetdevtap.c).
        assert stack.port_bridge(tap) == ""
    stack.cli("up")
    until(lambda: host.master(tap) == "", "it is taken out again")
    assert host.answers()
    assert not host.succeeds(*reached)

    stack.cli("destroy", "t", "--yes")
    assert host.master(tap) == "lan0"
    assert port(host, tap)["isolated"]
    assert host.succeeds(*reached)
    console.close()


def test_nics_of_networks_and_bridges_are_detached(host: Hypervisor, stack: HypervisorStack) -> None:
    start_network(host, "default", NAT)
    host.define("a1", Nic(A, kind="network", source="default"), Nic(B, kind="bridge", source="virbr0"))
    console = host.boot("a1")
    until(lambda: len(nics(stack, "a1")) == 2, "libvirt told of both")
    for mac in (A, B):
        stack.cli("vm", "detach", "a1", mac, "--config")
        until(lambda mac=mac: mac not in nics(stack, "a1"), "it is gone")
        assert mac not in host.virsh("dumpxml", "--inactive", "a1")
    host.virsh("destroy", "a1")
    host.virsh("net-destroy", "default")
    console.close()
