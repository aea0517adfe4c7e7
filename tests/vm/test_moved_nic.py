"""`virsh update-device --live` moves a NIC to another network, and libvirt sends no event for that."""

import os
import signal

from tests.support.vms.domain import Nic
from tests.support.waiting import until

MAC = "52:54:00:aa:00:01"
ADDRESS = "10.1.0.100"

TOPOLOGY = """
name: site
tenants: {red: {}, blue: {}}
networks:
  red: {tenant: red, subnets: [10.1.0.0/24], range: 10.1.0.100-10.1.0.101, libvirt: true}
  blue: {tenant: blue, subnets: [10.1.0.0/24], range: 10.1.0.100-10.1.0.101, libvirt: true}
nodes:
  br0: {kind: bridge}
  red1: {kind: namespace, tenant: red, interfaces: {eth0: {network: red, ip: 10.1.0.9/24}}}
  blue1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue, ip: 10.1.0.8/24}}}
links: [{ends: ["red1:eth0", br0]}, {ends: ["blue1:eth0", br0]}]
"""


def nic_in(network):
    return Nic(MAC, f"{ADDRESS}/24", kind="network", source=network)


def test_moved_nic_leaves_the_network_of_its_former_tenant(host, stack):
    def reaches_vm(namespace):
        return host.succeeds("ip", "netns", "exec", namespace, "ping", "-c1", "-W1", ADDRESS)

    stack.apply_text(TOPOLOGY)
    host.define("vm1", nic_in("red"))
    host.boot("vm1")
    until(lambda: reaches_vm("red1"), "the VM is in network red")
    assert not reaches_vm("blue1")

    file = host.directory / "nic.xml"
    file.write_text(nic_in("blue").xml())
    host.virsh("update-device", "vm1", str(file), "--live")
    # A command such as `vm list` would read the VM again, and so hide the defect.
    until(lambda: reaches_vm("blue1"), "the VM is in network blue")
    assert not reaches_vm("red1")
    assert stack.json("status")["problems"] == []


def reaches(host, namespace):
    return host.succeeds("ip", "netns", "exec", namespace, "ping", "-c1", "-W1", ADDRESS)


def change(host, command, nic):
    file = host.directory / "nic.xml"
    file.write_text(nic.xml())
    host.virsh(command, "vm1", str(file), "--live")


def test_other_ways_of_moving_a_nic(host, stack):
    def until_only_in(namespace, other):
        until(lambda: reaches(host, namespace), f"{namespace} reaches the VM")
        assert not reaches(host, other)

    with_linux_bridge = TOPOLOGY.replace("nodes:", "nodes:\n  lbr: {kind: linux-bridge, network: blue}")
    stack.apply_text(with_linux_bridge.replace("links: [", "links: [{ends: [lbr, br0]}, "))
    host.define("vm1", nic_in("red"))
    host.boot("vm1")
    until_only_in("red1", "blue1")
    tap = host.tap("vm1", MAC)

    # The NIC leaves its network even if the intent database cannot record the move.
    database = host.machine.processes()["db"]
    os.kill(database, signal.SIGSTOP)
    try:
        change(host, "update-device", nic_in("blue"))
        until(lambda: not stack.port_bridge(tap), "the NIC is unplugged")
        assert not reaches(host, "red1")
    finally:
        os.kill(database, signal.SIGCONT)
    until_only_in("blue1", "red1")

    stack.kill_daemon()
    change(host, "update-device", nic_in("red"))
    stack.cli("up")
    until_only_in("red1", "blue1")

    change(host, "update-device", Nic(MAC, kind="bridge", source="lbr"))
    until(lambda: not host.links()[tap].get("ifalias"), "the TAP device is released")
    assert host.master(tap) == "lbr"
    until_only_in("blue1", "red1")

    change(host, "update-device", nic_in("red"))
    until_only_in("red1", "blue1")

    change(host, "detach-device", nic_in("red"))
    until(lambda: not host.tap("vm1", MAC), "the NIC is detached")
    change(host, "attach-device", nic_in("blue"))
    until_only_in("blue1", "red1")
