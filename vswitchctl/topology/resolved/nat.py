"""Resolve the floating IPs and port forwards of routers to the interfaces behind them."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE, Forward, names_address, pool_range
from vswitchctl.model.document.routers import Router
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.topology.queries.assigned_addresses import certain_addresses
from vswitchctl.topology.queries.nat import forward_address, inner_address, inner_network, outer_owner
from vswitchctl.topology.queries.through_host import transit_addresses
from vswitchctl.topology.queries.virtual_ips import possible_holders
from vswitchctl.topology.queries.vm_references import (
    VmName,
    named_ends,
    parse_reference,
    split_reference_port,
)
from vswitchctl.topology.resolved.endpoints import endpoints_in, endpoints_of

_ADDRESS_TYPES: Final[dict[int, type[IPv4Address | IPv6Address]]] = {4: IPv4Address, 6: IPv6Address}


class Inside(NamedTuple):
    """The interface or the virtual IP to which NAT forwards packets.

    `end` is empty for a virtual IP, and `port` is 0 if the destination port is not translated.
    """

    end: str
    address: int
    port: int = 0
    version: int = 4

    @property
    def ip(self) -> IPv4Address | IPv6Address:
        return _ADDRESS_TYPES[self.version](self.address)

    @property
    def text(self) -> str:
        """Return the IP address, followed by ':PORT' if the port is translated."""
        if not self.port:
            return str(self.ip)
        return f"[{self.ip}]:{self.port}" if self.version == 6 else f"{self.ip}:{self.port}"


class Receiver(NamedTuple):
    """An interface behind a floating IP or a port forward. `port` is 0 if NAT keeps the port."""

    end: str
    port: int


@dataclass(frozen=True, eq=False)
class NatTarget:
    """One target of a NAT entry. The file writes it as `text`, which is its `name` and an optional `port`."""

    topology: Topology
    router: Router
    text: str
    name: str
    port: int = 0
    version: int = 4

    @property
    def vm(self) -> VmName | None:
        """Return the parts of a name of the form NETWORK/DOMAIN."""
        return parse_reference(self.name)

    @property
    def is_virtual(self) -> bool:
        return is_virtual_target(self.topology, self.name)

    @cached_property
    def ends(self) -> tuple[str, ...]:
        """Return the interfaces that the name refers to. A valid target has at most one.

        - 'node:interface' refers to that interface.
        - 'node' refers to the node's interfaces in the router's networks.
        - 'NETWORK/DOMAIN' refers to the first NIC of a libvirt VM, so adding a NIC changes nothing.
        """
        if self.vm is not None:
            return named_ends(self.topology, self.name)[:1]
        if self.topology.interface(self.name) is not None:
            return (self.name,)
        endpoints = endpoints_of(self.topology, self.name)
        return tuple(one.name for one in endpoints if one.interface.network in self.router.networks)

    @cached_property
    def inside(self) -> Inside | None:
        """Return where the packets go, or None while no single interface with such an address fits."""
        if self.is_virtual:
            return Inside("", int(IPv4Address(self.name)), self.port)
        address = inner_address(self.topology, self.ends[0], self.version) if len(self.ends) == 1 else None
        return None if address is None else Inside(self.ends[0], address, self.port, self.version)

    @property
    def future(self) -> Inside | None:
        """Return where the packets will go when the VM joins, if its network assigns it one such address."""
        assigned = certain_addresses(self.topology, self.vm) if self.vm else ()
        fitting = [address for address in map(ip_address, assigned) if address.version == self.version]
        return Inside(self.name, int(fitting[0]), self.port, self.version) if len(fitting) == 1 else None

    @property
    def holders(self) -> tuple[str, ...]:
        return () if self.inside is None else list_holders(self.topology, self.router, self.inside)


@dataclass(frozen=True, eq=False)
class NatEntry:
    """A floating IP, or a port forward if it has a `forward`.

    `number` is its position among the router's entries of that kind, and counts from 1. `address` is its
    outside address, which is 0 for an invalid port forward that has none.
    """

    topology: Topology
    router_name: str
    router: Router
    number: int
    address: int
    forward: Forward | None

    @property
    def version(self) -> int:
        return self.forward.version if self.forward else 4

    @property
    def address_text(self) -> str:
        return str(_ADDRESS_TYPES[self.version](self.address))

    @property
    def is_on_host(self) -> bool:
        """Check whether clients connect to the host's own address, for which `address` only stands in."""
        return self.forward is not None and self.address_text in transit_addresses(self.topology)

    @property
    def entity(self) -> EntityId:
        key = "forwards" if self.forward else "floating"
        return Section.ROUTERS.part(self.router_name, key, self.number)

    @property
    def path(self) -> tuple[str, str, str, str | int]:
        """Return the place of the entry in the topology file."""
        if self.forward:
            return "routers", self.router_name, "forwards", self.number - 1
        return "routers", self.router_name, "floating", self.address_text

    @property
    def rule(self) -> int:
        """Return the number by which the cookies of flows refer to the entry."""
        return self.number + (FORWARD_RULE if self.forward else FLOATING_RULE)

    @cached_property
    def targets(self) -> tuple[NatTarget, ...]:
        """Return the targets, of which a floating IP has exactly one."""
        if self.forward:
            texts = self.forward.to
            return tuple(resolve_target(self.topology, self.router, text, self.version) for text in texts)
        text = self.router.floating[self.address_text]
        return (NatTarget(self.topology, self.router, text, name=text),)

    @property
    def insides(self) -> list[Inside]:
        """Return the places to which the entry leads now, which omits the VMs that have not joined."""
        return [target.inside for target in self.targets if target.inside is not None]

    @property
    def receivers(self) -> tuple[Receiver, ...]:
        return tuple(Receiver(end, target.port) for target in self.targets for end in target.holders)

    def takes(self, protocol: str, port: int) -> bool:
        """Check whether the entry translates a packet that arrives at its outside address."""
        if self.forward is None:
            return True
        first, last = self.forward.ports
        return self.forward.protocol == protocol and first <= port <= last

    def outer_port(self, target: NatTarget, port: int) -> int:
        """Return the port to which a client connects in order to reach a port of a target, or else 0."""
        if self.forward is None or not target.port:
            return port
        return self.forward.ports[0] if port == target.port else 0


@dataclass(frozen=True, eq=False)
class PortForward(NatEntry):
    forward: Forward


def floating_ips(topology: Topology, router_name: str) -> Iterator[NatEntry]:
    router = topology.routers[router_name]
    for number, address in enumerate(router.floating, 1):
        yield NatEntry(topology, router_name, router, number, pool_range(address).first, forward=None)


def port_forwards(topology: Topology, router_name: str, version: int | None = 4) -> Iterator[PortForward]:
    """Yield the forwards of one IP version, or of both. The switch translates only those of IPv4."""
    for number, forward in enumerate(topology.routers[router_name].forwards, 1):
        if version in (None, forward.version):
            yield port_forward(topology, router_name, number)


def port_forward(topology: Topology, router_name: str, number: int) -> PortForward:
    router = topology.routers[router_name]
    forward = router.forwards[number - 1]
    return PortForward(topology, router_name, router, number, forward_address(router, forward) or 0, forward)


def nat_entries(topology: Topology, router_name: str | None = None) -> Iterator[NatEntry]:
    """Yield the floating IPs and then the port forwards of one router, or of each."""
    for name in topology.routers if router_name is None else [router_name]:
        yield from floating_ips(topology, name)
        yield from port_forwards(topology, name, version=None)


def find_floating_ip(topology: Topology, address: str) -> NatEntry | None:
    for name, router in topology.routers.items():
        if address in router.floating:
            number = list(router.floating).index(address) + 1
            return NatEntry(topology, name, router, number, pool_range(address).first, forward=None)
    return None


def find_nat_entry(topology: Topology, address: str, protocol: str, port: int) -> NatEntry | None:
    """Return the entry that translates a packet for an outside address."""
    router_name = outer_owner(topology, address)
    if router_name is None:
        return None
    if address in topology.routers[router_name].floating:
        return find_floating_ip(topology, address)
    number = pool_range(address).first
    entries = port_forwards(topology, router_name)
    return next((entry for entry in entries if entry.address == number and entry.takes(protocol, port)), None)


def find_nat_receivers(topology: Topology) -> set[str]:
    """Return the interfaces behind all floating IPs and port forwards."""
    return {receiver.end for entry in nat_entries(topology) for receiver in entry.receivers}


def find_floating_ips_without_forwards(topology: Topology, router_name: str) -> dict[str, str]:
    """Map each floating IP to its interface. Skip virtual IPs and the targets of port forwards."""
    forwarded = {inside.address for entry in port_forwards(topology, router_name) for inside in entry.insides}
    ends = {}
    for entry in floating_ips(topology, router_name):
        for inside in entry.insides:
            if inside.end and inside.address not in forwarded:
                ends[entry.address_text] = inside.end
    return ends


def resolve_target(topology: Topology, router: Router, text: str, version: int = 4) -> NatTarget:
    """Resolve the target of a port forward, such as 'web1:eth0:80'.

    If the whole text names an interface, it has no port. For example, 'web1:52:54:00:00:00:80' can name a NIC
    by its MAC address.
    """
    if reference := split_reference_port(text):
        return NatTarget(topology, router, text, *reference, version=version)
    name, _, port = text.rpartition(":")
    if name and port.isdecimal() and topology.interface(text) is None:
        return NatTarget(topology, router, text, name, int(port), version)
    return NatTarget(topology, router, text, name=text, version=version)


def is_virtual_target(topology: Topology, name: str) -> bool:
    """Check whether a target without its port is a virtual IP. A node with such a name takes precedence."""
    return ":" not in name and names_address(name) and name not in topology.nodes


def list_holders(topology: Topology, router: Router, inside: Inside) -> tuple[str, ...]:
    """Return the interface to which NAT leads, or all interfaces that can hold its virtual IP."""
    if inside.end:
        return (inside.end,)
    network = inner_network(topology, router, inside.address)
    address = str(IPv4Address(inside.address))
    declaring = (one.name for one in endpoints_in(topology, network) if address in one.interface.bare_ips)
    return possible_holders(topology, network, address) or tuple(declaring)
