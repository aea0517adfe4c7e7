"""A VM as production hosts run it: with KVM, with vhost-net, and on the kernel datapath.

User Mode Linux has neither KVM nor vhost-net. Run this test with `scripts/kernel-vm`, whose emulated
processor supports nested virtualization.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.vms.hypervisor import Hypervisor, Nic, hypervisor
from tests.support.waiting import until

pytestmark = pytest.mark.debian_kernel

MAC = "52:54:00:aa:00:01"
ADDRESS = "10.1.0.100"

TOPOLOGY = f"""
name: site
networks:
  web:
    subnets: 10.1.0.0/24
    range: {ADDRESS}-{ADDRESS}
    dhcp: true
    libvirt: true
    portgroups: {{default: {{acls: http}}}}
nodes:
  br0: {{kind: bridge}}
  ns1: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: web, ip: 10.1.0.9/24}}}}}}
acls:
  http: [{{direction: in, action: allow, protocol: tcp, ports: 80}}]
"""


@pytest.fixture
def host() -> Iterator[Hypervisor]:
    """A hypervisor that has KVM and vhost-net, and on which vswitchctl runs."""
    is_intel = "vmx" in Path("/proc/cpuinfo").read_text().split()
    run("modprobe", "--all", "kvm_intel" if is_intel else "kvm_amd", "vhost_net")
    with hypervisor() as started:
        started.stack.cli("up")
        yield started
        started.stack.cli("down", "--purge")


def ask_qemu(host: Hypervisor, command: str, **arguments: str) -> Any:
    request = json.dumps({"execute": command, "arguments": arguments})
    return json.loads(host.virsh("qemu-monitor-command", "web1", request))["return"]


def test_a_vm_with_vhost_net_joins_by_name_and_is_filtered(host: Hypervisor) -> None:
    host.stack.apply_text(TOPOLOGY)
    host.define("web1", Nic(MAC, "dhcp", kind="network", source="web", offload=True), domain_type="kvm")
    guest = host.boot("web1")
    until(lambda: ADDRESS in guest.run("ip address show dev eth0")[1], "the VM has a lease")
    guest.close()

    assert ask_qemu(host, "query-kvm")["enabled"]
    (nic,) = ask_qemu(host, "x-query-virtio")
    assert ask_qemu(host, "x-query-virtio-status", path=nic["path"])["vhost-started"]
    assert host.links()[host.tap("web1", MAC)]["master"] == "ovs-system"

    assert host.download(f"http://{ADDRESS}/zeros", "--range", "0-499999") == "\0" * 500_000
    assert host.is_dropped(ADDRESS, 7), "the guest listens on this port too"
    host.virsh("destroy", "web1")
