"""Port security (anti-spoofing): source addresses that declared endpoints may use. Pure.

Addresses are integers from the start: `ipaddress` would take most of the time of a compile.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import AllowedSource, PortSecurity, Prefix
from vswitchctl.model.topology import Interface, Topology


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


class End(NamedTuple):
    """An interface with its MAC and addresses as numbers.

    any_mac: whether undeclared MACs may send from behind it. learned: the most of them that are learned.
    """

    interface: Interface
    owner: Owner
    mac: int
    addresses: tuple[Range, ...]
    any_mac: bool
    learned: int


def port_security(end: End) -> PortSecurity | None:
    """The source addresses that the endpoint may use. None where its port is not checked."""
    interface = end.interface
    if not interface.port_security:
        return None
    sources = _sources(interface, end.mac, list(end.addresses) or None)
    own = [*end.addresses, link_local(end.mac)]
    return PortSecurity(
        end.owner,
        tuple([_source(mac, sources[mac], own) for mac in sorted(sources)]),
        interface.dhcp_server,
        interface.router,
    )


def _sources(interface: Interface, own_mac: int, own: list[Range] | None) -> Mapping[int, list[Range] | None]:
    """MAC -> IP prefixes allowed with it; None for any, as where an interface declares none (own: those)."""
    sources: dict[int, list[Range] | None] = {own_mac: own}
    for pair in interface.allowed:
        mac = own_mac if pair.mac is None else mac_number(pair.mac)
        known = sources.get(mac, [])
        more = own if pair.ip is None else [address_range(pair.ip)]
        sources[mac] = None if known is None or more is None else [*known, *more]
    return sources


def _source(mac: int, ranges: list[Range] | None, own: Iterable[Range]) -> AllowedSource:
    """own: addresses of the interface."""
    if ranges is None:
        return AllowedSource(mac, (), (), any_address=True)
    allowed = [link_local(mac), *ranges]
    others = [one for one in own if one not in allowed]
    routers = [(one.version, one.address) for one in others if not any(some.covers(one) for some in allowed)]
    prefixes = _prefixes(allowed, 4), _prefixes(allowed, 6)
    return AllowedSource(mac, *prefixes, any_address=False, routers=tuple(routers))


def _prefixes(ranges: Iterable[Range], version: int) -> tuple[Prefix, ...]:
    """The prefixes of an IP version without those that others cover, which are shorter."""
    outermost: list[Range] = []
    # In this order, a prefix comes directly before the prefixes that it covers.
    for prefix in sorted({one for one in ranges if one.version == version}):
        if not outermost or not outermost[-1].covers(prefix):
            outermost.append(prefix)
    return tuple([(one.address, one.length) for one in outermost])


def has_strangers(topology: Topology, end: str) -> bool:
    """Whether undeclared MACs may send from behind the endpoint."""
    interface = topology.interface(end)
    return interface is not None and allows_strangers(topology, end, interface)


def allows_strangers(topology: Topology, end: str, interface: Interface) -> bool:
    """`has_strangers` of an interface that is at hand."""
    if not interface.port_security:
        return True
    if not interface.allowed:
        return False
    return any(pair.mac not in (None, topology.endpoint_mac(end)) for pair in interface.allowed)


def own_addresses(topology: Topology) -> dict[str, tuple[tuple[int, int], ...]]:
    """End -> (version, address) of its exclusive addresses: one that others are allowed too may fail over."""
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
