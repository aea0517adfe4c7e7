"""Emulate the physical switches of a lab with learning Linux bridges in the underlay container.

Each uplink of a lab host is a veth pair that ends at a bridge. The bridges forward VLAN tags unchanged.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from functools import partial

from pyroute2.iproute import IPRoute
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP

from vswitchctl.drivers.netlink import kernel
from vswitchctl.errors import UserError
from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan
from vswitchctl.lab.views import LabFault
from vswitchctl.lab.wiring import lay_bridge, network_of, within


class Switches:
    """Manages the emulated physical switches of a lab. All methods are thread-safe and idempotent."""

    def __init__(self, plan: LabPlan, machine: Machine) -> None:
        self._plan, self._machine = plan, machine

    def lay(self) -> None:
        """Create the missing switches, and reconnect every unplugged uplink."""
        within(self._machine, self._lay)

    def _lay(self) -> None:
        with IPRoute() as links:
            for number in range(len(self._plan.switches)):
                lay_bridge(links, _switch(number), ())
        for host in self._plan.hosts:
            for port, switch, _ in self._ports(host):
                _plug(port, switch)

    def connect(self, host: LabHost, machine: Machine) -> None:
        """Connect the uplinks of a lab host to their switches."""
        for port, switch, device in self._ports(host):
            if within(machine, partial(_lacks, device)):
                within(self._machine, partial(_remove, port))
                with network_of(self._machine) as underlay_namespace:
                    within(machine, partial(_make, device, port, host.mtu, underlay_namespace))
            within(self._machine, partial(_plug, port, switch))

    def _ports(self, host: LabHost) -> Iterator[tuple[str, str, str]]:
        """Yield (port name, switch name, host device) for each uplink of a lab host."""
        uplinks = (
            (_switch(number), device)
            for number, switch in enumerate(self._plan.switches)
            for name, device in switch
            if name == host.name
        )
        for number, (switch, device) in enumerate(uplinks):
            yield f"uplink{host.number}-{number}", switch, device

    def fail(self, host: LabHost) -> None:
        """Unplug the uplinks of a lab host. Raises UserError if the host has no uplinks."""
        ports = [port for port, _, _ in self._ports(host)]
        if not ports:
            raise UserError(
                f"host '{host.name}' has no uplink to a LAN that connects several hosts",
                "check the uplinks in the topology file",
            )
        within(self._machine, partial(_pull, ports))

    def faults(self) -> tuple[LabFault, ...]:
        """Return a fault for each lab host that has an unplugged uplink.

        Raises NotFound if the underlay container is not running.
        """
        down = within(self._machine, _down) if self._plan.switches else frozenset()
        hosts = (host for host in self._plan.hosts if any(port in down for port, _, _ in self._ports(host)))
        return tuple(LabFault(kind="uplink", hosts=(host.name,)) for host in hosts)


def _switch(number: int) -> str:
    return f"switch{number}"


def _index(links: IPRoute, name: str) -> int:
    (index,) = links.link_lookup(ifname=name)
    return int(index)


def _lacks(device: str) -> bool:
    with IPRoute() as links:
        return not links.link_lookup(ifname=device)


def _remove(port: str) -> None:
    with IPRoute() as links:
        for index in links.link_lookup(ifname=port):
            links.link("del", index=index)


def _make(device: str, port: str, mtu: int, far: int) -> None:
    with IPRoute() as links:
        links.link(
            "add", ifname=device, kind="veth", mtu=mtu, peer={"ifname": port, "net_ns_fd": far, "mtu": mtu}
        )
        links.link("set", index=_index(links, device), state="up")


def _plug(port: str, switch: str) -> None:
    with IPRoute() as links:
        # The port does not exist while its lab host is powered off.
        for index in links.link_lookup(ifname=port):
            links.link("set", index=index, master=_index(links, switch), state="up")
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
                # Disable checksum offload, so that the port sends complete checksums like a real network
                # card. A userspace datapath on the lab host needs complete checksums.
                kernel.set_tx_checksum(any_socket.fileno(), port, False)


def _pull(ports: Sequence[str]) -> None:
    with IPRoute() as links:
        for port in ports:
            links.link("set", index=_index(links, port), state="down")


def _down() -> frozenset[str]:
    with IPRoute() as links:
        return frozenset(link.get("ifname") for link in links.get_links() if not link["flags"] & IFF_UP)
