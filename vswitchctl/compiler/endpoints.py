"""Convert the MAC addresses and IP addresses of endpoints to numbers.

Addresses are integers from the start: `ipaddress` would take most of the time of a compile.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from vswitchctl.compiler.cache import ITEMS, Items, step
from vswitchctl.compiler.inputs import LAYOUT
from vswitchctl.model.document.derived_macs import derived_mac
from vswitchctl.model.document.vlan_interfaces import nic_of
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Interface, Namespace, Node, Topology, Vm


class Range(NamedTuple):
    """An IP prefix. version: 4 or 6. length: of the prefix in bits."""

    version: int
    address: int
    length: int

    def covers(self, other: Range) -> bool:
        """Whether every address of the other is in this one."""
        if self.version != other.version or self.length > other.length:
            return False
        return not (self.address ^ other.address) >> _BITS[self.version] - self.length

    @property
    def mask(self) -> int:
        """The netmask."""
        bits = _BITS[self.version]
        return (1 << bits) - (1 << bits - self.length)


_BITS = {4: 32, 6: 128}


@lru_cache(maxsize=1 << 16)
def address_range(text: str) -> Range:
    """The prefix of a subnet as in the model, '10.1.0.0/24'."""
    address, _, length = text.partition("/")
    version, family = (6, AF_INET6) if ":" in text else (4, AF_INET)
    number = int.from_bytes(inet_pton(family, address.partition("%")[0]), "big")
    return Range(version, number, int(length or _BITS[version]))


def host_range(text: str) -> Range:
    """The prefix of the single address in '10.1.0.11/24'."""
    return address_range(text.partition("/")[0])


def mac_number(text: str) -> int:
    """'02:00:00:00:00:01' -> its 48 bits."""
    return int(text.replace(":", ""), 16)


def link_local(mac: int) -> Range:
    """The link-local address that a host derives from its MAC: RFC 4291, 2.5.6 and appendix A (EUI-64)."""
    identifier = (mac >> 24 << 40 | 0xFFFE << 24 | mac & 0xFFFFFF) ^ 1 << 57
    return Range(6, 0xFE80 << 112 | identifier, 128)


class Endpoint(NamedTuple):
    """An interface with its MAC and addresses as numbers.

    any_mac: whether undeclared MACs may send from behind it. learned: the most of them that are learned.
    """

    interface: Interface
    owner: Owner
    mac: int
    addresses: tuple[Range, ...]
    any_mac: bool
    learned: int


@step(ITEMS, LAYOUT)
def all_endpoints(items: Items, layout: Topology) -> dict[str, Endpoint]:
    """Return the interfaces of all hosts by their names, which have the form 'node:interface'."""
    endpoints: dict[str, Endpoint] = {}
    topology = layout.name
    for name, node in layout.nodes.items():
        endpoints.update(items.get(name, _node_endpoints, topology, name, node))
    return endpoints


def _node_endpoints(topology: str, node_name: str, node: Node) -> dict[str, Endpoint]:
    endpoints = {}
    for name, interface in node.interfaces.items() if isinstance(node, (Namespace, Vm)) else ():
        end = f"{node_name}:{name}"
        mac = interface.mac or (derived_mac(topology, end) if isinstance(node, Namespace) else nic_of(name))
        any_mac = _allows_other_macs(interface, mac)
        endpoints[end] = Endpoint(
            interface,
            Owner(topology, f"interfaces/{end}"),
            mac_number(mac),
            tuple([host_range(text) for text in interface.ip]),
            any_mac,
            interface.learn_limit if any_mac else 0,
        )
    return endpoints


def has_undeclared_macs(topology: Topology, end: str) -> bool:
    """Whether undeclared MACs may send from behind the endpoint."""
    interface = topology.interface(end)
    return interface is not None and _allows_other_macs(interface, topology.endpoint_mac(end))


def _allows_other_macs(interface: Interface, own_mac: str) -> bool:
    return not interface.port_security or any(pair.mac not in (None, own_mac) for pair in interface.allowed)


def own_addresses(topology: Topology) -> dict[str, tuple[tuple[int, int], ...]]:
    """Return the addresses of each interface that no other interface may use, as (IP version, address)."""
    endpoints = topology.endpoints()
    shared = shared_ranges(endpoints.items())
    return {
        end: exclusive(end, map(host_range, interface.ip), shared.get(interface.network, ()))
        for end, interface in endpoints.items()
    }


Shared = Sequence[tuple[str, Range]]
"""Ends, and what they are allowed beside their own addresses."""


def shared_ranges(endpoints: Iterable[tuple[str, Interface]]) -> Mapping[str, Shared]:
    """By network, of those that have any."""
    shared: dict[str, list[tuple[str, Range]]] = defaultdict(list)
    for end, interface in endpoints:
        for pair in interface.allowed:
            if pair.ip:
                shared[interface.network].append((end, address_range(pair.ip)))
    return shared


def exclusive(end: str, addresses: Iterable[Range], shared: Shared) -> tuple[tuple[int, int], ...]:
    """(version, address) of those that no other end of the network is allowed, too."""
    return tuple(
        [
            (own.version, own.address)
            for own in addresses
            if not shared or not any(other != end and allowed.covers(own) for other, allowed in shared)
        ]
    )
