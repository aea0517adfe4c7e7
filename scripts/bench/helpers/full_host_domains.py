"""Define, start and remove the VMs of `full_host.py`.

The VMs are real QEMU processes with TAP devices. They have no operating system and start paused, so that
hundreds of them fit on a small machine. Their NICs have the default offloads of virtio, so on the userspace
datapath vswitchctl adds a veth pair for each (see docs/design/datapaths.md), which OVN does not.
"""

import uuid
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

import libvirt

from tests.support.vms.domain import Nic
from vswitchctl.lab.libvirt import SOCKET
from vswitchctl.lab.machine import Machine

CONCURRENT_CALLS = 10


class Vm(NamedTuple):
    number: int

    @property
    def name(self) -> str:
        return f"vm{self.number}"

    @property
    def uuid(self) -> str:
        return str(uuid.uuid5(uuid.NAMESPACE_DNS, self.name))

    @property
    def mac(self) -> str:
        return f"52:54:00:bb:{self.number >> 8:02x}:{self.number & 255:02x}"

    @property
    def tap(self) -> str:
        return f"guest{self.number}"


def for_each[T](action: Callable[[Vm], T], vms: Iterable[Vm]) -> list[T]:
    """Call `action` for several VMs at a time."""
    with ThreadPoolExecutor(CONCURRENT_CALLS) as threads:
        return list(threads.map(action, vms))


class Domains:
    """The libvirt of a lab host.

    Each call has its own connection, because libvirtd serves only five calls of one client at a time
    (max_client_requests in libvirtd.conf).
    """

    def __init__(self, machine: Machine) -> None:
        self._uri = f"qemu+unix:///system?socket={machine.path(SOCKET)}"

    def _call(self, action: Callable[[Any], object]) -> None:
        connection = libvirt.open(self._uri)
        try:
            action(connection)
        finally:
            connection.close()

    def define(self, vm: Vm, kind: str, source: str, extra: str = "") -> None:
        """Define a VM whose NIC is in a libvirt network or a bridge. `extra` has further XML for the NIC."""
        nic = Nic(vm.mac, kind=kind, source=source, offload=True, extra=f"<target dev='{vm.tap}'/>{extra}")
        xml = (
            f"<domain type='qemu'><name>{vm.name}</name><uuid>{vm.uuid}</uuid><memory unit='MiB'>16</memory>"
            "<os><type arch='x86_64' machine='pc'>hvm</type></os><devices>"
            f"<controller type='usb' model='none'/><memballoon model='none'/>{nic.xml()}</devices></domain>"
        )
        self._call(lambda host: host.defineXML(xml))

    def start(self, vm: Vm) -> None:
        self._call(lambda host: host.lookupByName(vm.name).createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED))

    def resume(self, vm: Vm) -> None:
        self._call(lambda host: host.lookupByName(vm.name).resume())

    def stop(self, vm: Vm) -> None:
        self._call(lambda host: host.lookupByName(vm.name).destroy())

    def undefine(self, vm: Vm) -> None:
        self._call(lambda host: host.lookupByName(vm.name).undefine())
