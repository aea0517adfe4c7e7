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
from vswitchctl.lab.wiring import ensure_bridge, open_network_namespace, run_in_namespace


class Switches:
    """Manages the emulated physical switches of a lab. All methods are thread-safe and idempotent."""

    def __init__(self, plan: LabPlan, machine: Machine) -> None:
        self._plan = plan
        self._machine = machine

    def lay(self) -> None:
        """Create the missing switches, and reconnect every unplugged uplink."""
        run_in_namespace(self._machine, self._create_switches)

    def _create_switches(self) -> None:
        with IPRoute() as links:
            for number in range(len(self._plan.switches)):
                ensure_bridge(links, _switch_name(number), ())
        for host in self._plan.hosts:
            for port, switch, _ in self._ports(host):
                _plug_port(port, switch)

    def connect(self, host: LabHost, machine: Machine) -> None:
        """Connect the uplinks of a lab host to their switches."""
        for port, switch, device in self._ports(host):
            if run_in_namespace(machine, partial(_is_device_missing, device)):
                run_in_namespace(self._machine, partial(_delete_port, port))
                with open_network_namespace(self._machine) as underlay_namespace:
                    run_in_namespace(
                        machine, partial(_create_veth_pair, device, port, host.mtu, underlay_namespace)
                    )
            run_in_namespace(self._machine, partial(_plug_port, port, switch))

    def _ports(self, host: LabHost) -> Iterator[tuple[str, str, str]]:
        """Yield (port name, switch name, host device) for each uplink of a lab host."""
        uplink_number = 0
        for switch_number, switch in enumerate(self._plan.switches):
            for name, device in switch:
                if name == host.name:
                    yield f"uplink{host.number}-{uplink_number}", _switch_name(switch_number), device
                    uplink_number += 1

    def fail(self, host: LabHost) -> None:
        """Unplug the uplinks of a lab host. Raises UserError if the host has no uplinks."""
        ports = [port for port, _, _ in self._ports(host)]
        if not ports:
            raise UserError(
                f"host '{host.name}' has no uplink to a LAN that connects several hosts",
                "check the uplinks in the topology file",
            )
        run_in_namespace(self._machine, partial(_unplug_ports, ports))

    def faults(self) -> tuple[LabFault, ...]:
        """Return a fault for each lab host that has an unplugged uplink.

        Raises NotFound if the underlay container is not running.
        """
        down = run_in_namespace(self._machine, _list_down_devices) if self._plan.switches else frozenset()
        hosts = (host for host in self._plan.hosts if any(port in down for port, _, _ in self._ports(host)))
        return tuple(LabFault(kind="uplink", hosts=(host.name,)) for host in hosts)


def _switch_name(number: int) -> str:
    return f"switch{number}"


def _index(links: IPRoute, name: str) -> int:
    (index,) = links.link_lookup(ifname=name)
    return int(index)


def _is_device_missing(device: str) -> bool:
    with IPRoute() as links:
        return not links.link_lookup(ifname=device)


def _delete_port(port: str) -> None:
    with IPRoute() as links:
        for index in links.link_lookup(ifname=port):
            links.link("del", index=index)


def _create_veth_pair(device: str, port: str, mtu: int, port_namespace: int) -> None:
    with IPRoute() as links:
        links.link(
            "add",
            ifname=device,
            kind="veth",
            mtu=mtu,
            peer={"ifname": port, "net_ns_fd": port_namespace, "mtu": mtu},
        )
        links.link("set", index=_index(links, device), state="up")


def _plug_port(port: str, switch: str) -> None:
    with IPRoute() as links:
        # Skip the port if it is missing, which happens while its lab host is powered off.
        for index in links.link_lookup(ifname=port):
            links.link("set", index=index, master=_index(links, switch), state="up")
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
                # Disable checksum offload, because a userspace datapath needs complete checksums.
                kernel.set_tx_checksum(any_socket.fileno(), port, False)


def _unplug_ports(ports: Sequence[str]) -> None:
    with IPRoute() as links:
        for port in ports:
            links.link("set", index=_index(links, port), state="down")


def _list_down_devices() -> frozenset[str]:
    with IPRoute() as links:
        return frozenset(link.get("ifname") for link in links.get_links() if not link["flags"] & IFF_UP)
