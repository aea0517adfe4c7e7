"""Emulate the physical switches of a lab with learning Linux bridges in the underlay container.

Each uplink of a lab host is a veth pair that ends at a bridge. The bridges forward VLAN tags unchanged.
"""

import socket
from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from pyroute2.iproute import IPRoute

from vswitchctl.drivers import ethtool
from vswitchctl.errors import UserError
from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan
from vswitchctl.lab.views import LabFault
from vswitchctl.lab.wiring import (
    device_index,
    ensure_bridge,
    list_down_devices,
    nic_mac,
    open_network_namespace,
    run_in_namespace,
)


class _Uplink(NamedTuple):
    """A veth pair from `device` in a lab host to `port` on the bridge `switch`."""

    port: str
    switch: str
    device: str
    mac: str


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
            for uplink in self._uplinks(host):
                _plug_port(uplink.port, uplink.switch)

    def connect(self, host: LabHost, machine: Machine) -> None:
        """Connect the uplinks of a lab host to their switches."""
        for uplink in self._uplinks(host):
            if run_in_namespace(machine, partial(_is_device_missing, uplink.device)):
                self._recreate_uplink(uplink, host.mtu, machine)
            run_in_namespace(self._machine, partial(_plug_port, uplink.port, uplink.switch))

    def _recreate_uplink(self, uplink: _Uplink, mtu: int, host_machine: Machine) -> None:
        """Create the veth pair of an uplink, after deleting any leftover port with its name."""
        run_in_namespace(self._machine, partial(_delete_port, uplink.port))
        with open_network_namespace(self._machine) as underlay_namespace:
            create_pair = partial(_create_veth_pair, uplink, mtu, underlay_namespace)
            run_in_namespace(host_machine, create_pair)

    def _uplinks(self, host: LabHost) -> Iterator[_Uplink]:
        uplink_number = 0
        for switch_number, switch in enumerate(self._plan.switches):
            for name, device in switch:
                if name == host.name:
                    port = f"uplink{host.number}-{uplink_number}"
                    yield _Uplink(port, _switch_name(switch_number), device, nic_mac(host, device))
                    uplink_number += 1

    def fail(self, host: LabHost) -> None:
        """Unplug the uplinks of a lab host. Raises UserError if the host has no uplinks."""
        ports = [uplink.port for uplink in self._uplinks(host)]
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
        if not self._plan.switches:
            return ()
        down_devices = run_in_namespace(self._machine, list_down_devices)
        faults = []
        for host in self._plan.hosts:
            if any(uplink.port in down_devices for uplink in self._uplinks(host)):
                faults.append(LabFault(kind="uplink", hosts=(host.name,)))
        return tuple(faults)


def _switch_name(number: int) -> str:
    return f"switch{number}"


def _is_device_missing(device: str) -> bool:
    with IPRoute() as links:
        return not links.link_lookup(ifname=device)


def _delete_port(port: str) -> None:
    with IPRoute() as links:
        for index in links.link_lookup(ifname=port):
            links.link("del", index=index)


def _create_veth_pair(uplink: _Uplink, mtu: int, port_namespace: int) -> None:
    with IPRoute() as links:
        links.link(
            "add",
            ifname=uplink.device,
            kind="veth",
            mtu=mtu,
            address=uplink.mac,
            peer={"ifname": uplink.port, "net_ns_fd": port_namespace, "mtu": mtu},
        )
        links.link("set", index=device_index(links, uplink.device), state="up")


def _plug_port(port: str, switch: str) -> None:
    with IPRoute() as links:
        # Skip the port if it is missing, which happens while its lab host is powered off.
        for index in links.link_lookup(ifname=port):
            links.link("set", index=index, master=device_index(links, switch), state="up")
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
                # Disable checksum offload, because a userspace datapath needs complete checksums.
                ethtool.set_tx_checksum(any_socket.fileno(), port, False)


def _unplug_ports(ports: Sequence[str]) -> None:
    with IPRoute() as links:
        for port in ports:
            links.link("set", index=device_index(links, port), state="down")
