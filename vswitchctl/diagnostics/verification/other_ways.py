"""List the addresses by which one endpoint can reach another, apart from their two primary addresses."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from vswitchctl.diagnostics.verification.endpoints import Address, PlacedEndpoint, Subnet
from vswitchctl.diagnostics.verification.paths import Paths
from vswitchctl.diagnostics.verification.verdicts import Verdict, of_reply
from vswitchctl.model.document.nat import pool_range
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.acl_verdicts import ADDRESS_BITS, Rulings, parse_ip_address
from vswitchctl.topology.queries.dhcp import link_local_address
from vswitchctl.topology.queries.nat import floating_target, forward_address, target
from vswitchctl.topology.queries.traffic_classes import Span, Traffic, Way

USABLE_SOURCES = {
    4: (("1.0.0.0", "127.0.0.0"), ("128.0.0.0", "169.254.0.0"), ("169.255.0.0", "224.0.0.0")),
    6: (("2000::", "fe80::"),),
}
"""The source addresses that routers and receivers accept, as ranges without their upper end (RFC 6890)."""


class Attempt(NamedTuple):
    """One combination of addresses with which a packet can be sent.

    - `source_bits` is the source as the receiver's ACLs see it, and `target_bits` is the destination as the
      sender's ACLs see it. See `Rulings.bits`.
    - `failure` says why no path exists, if none does.
    - `has_reply` is false if the packet counts even without a reply.
    - `mac` is the source MAC address, if it is not the interface's own.
    - `ports` is the traffic before and after a port forward.
    - `is_balanced` is true if that port forward may choose another target.
    """

    source: Address
    destination: Address
    source_bits: int
    target_bits: int
    failure: Verdict | None
    has_reply: bool = True
    mac: str | None = None
    ports: tuple[Traffic, Traffic] | None = None
    is_balanced: bool = False


class _Entrance(NamedTuple):
    """A floating IP, or a port forward if it has a `protocol`.

    `ports` are the outside ports, and `inside_port` is 0 unless the forward changes the port.
    """

    network: str
    address: int
    protocol: int = 0
    ports: Span = (0, 0)
    inside_port: int = 0
    is_balanced: bool = False


class _Source(NamedTuple):
    address: Address
    mac: str | None


class OtherWays:
    """The link-local, outside and additional addresses of a topology's endpoints.

    `outside` maps each endpoint behind NAT to its outside network and address.
    """

    def __init__(
        self,
        topology: Topology,
        traffic: Sequence[Traffic],
        rulings: Rulings,
        paths: Paths,
        outside: Mapping[str, tuple[str, int]],
    ) -> None:
        self._topology = topology
        self._rulings = rulings
        self._paths = paths
        self._outside = outside
        self._ways = {kind.way for kind in traffic}
        self._nat_traffic = [kind for kind in traffic if kind.way is Way.NAT]
        self._sources_in: dict[Subnet, dict[int, Address]] = {}

    def attempts(self, a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Iterator[Attempt]:
        """Yield the combinations of addresses with which `a` can send a kind of traffic to `b`."""
        if traffic.way is Way.NAT:
            yield from self._through_nat(a, b, traffic)
        elif traffic.way is Way.OTHER_ADDRESS:
            yield from self._with_other_addresses(a, b, traffic.version)
        elif a.network == b.network:
            (source, source_bits) = self._link_local(a)
            (destination, target_bits) = self._link_local(b)
            yield Attempt(source, destination, source_bits, target_bits, self._paths.check_layer2(a, b))

    def key(self, endpoint: PlacedEndpoint) -> object:
        """Return a value that is equal for endpoints whose other ways get the same verdicts."""
        key: list[object] = []
        if Way.LINK_LOCAL in self._ways:
            key.append(self._link_local(endpoint)[1])
        if Way.OTHER_ADDRESS in self._ways:
            key += (frozenset(self._sources(endpoint, version)) for version in (4, 6))
            key += (frozenset(self._destinations(endpoint, version)) for version in (4, 6))
            key += (self._alias(endpoint, version) is None for version in (4, 6))
        return *key, frozenset(
            (entrance.network, self._rulings.bits(4, entrance.address), kind, self._class_of(ports[0]))
            for entrance in self._entrances.get(endpoint.end, ())
            for kind in self._nat_traffic
            for ports in _translate_ports(entrance, kind)
        )

    def _link_local(self, endpoint: PlacedEndpoint) -> tuple[Address, int]:
        address = parse_ip_address(link_local_address(self._topology.endpoint_mac(endpoint.end)))
        bits = self._rulings.bits(*address) | self._rulings.link_local_bits(endpoint.network, endpoint.end)
        return address, bits

    def _with_other_addresses(self, a: PlacedEndpoint, b: PlacedEndpoint, version: int) -> Iterator[Attempt]:
        """Yield a packet for each other source and destination that the rules tell apart.

        The packet needs no reply, because one with a forged source has arrived even if the reply goes astray.
        """
        primary = (version, a.addresses.get(version)), (version, b.addresses.get(version))
        sources = self._sources(a, version)
        for target_bits, destination in self._destinations(b, version).items():
            if self._paths.check_any_route(a, b, destination) is None:
                for source_bits, (source, mac) in sources.items():
                    if (source, destination) != primary:
                        yield Attempt(source, destination, source_bits, target_bits, None, False, mac)
                    elif alias := self._alias(a, version):
                        yield Attempt(alias, destination, source_bits, target_bits, None, False, mac)
                    elif alias := self._alias(b, version):
                        failure = self._paths.check_any_route(a, b, alias)
                        yield Attempt(source, alias, source_bits, target_bits, failure, False, mac)

    def _alias(self, endpoint: PlacedEndpoint, version: int) -> Address | None:
        """Return a further address of an endpoint that matches the same rules as its primary address."""
        others = sorted(
            one for one in endpoint.all if one[0] == version and one[1] != endpoint.addresses[version]
        )
        bits = self._rulings.bits(version, endpoint.addresses[version]) if others else 0
        return next((one for one in others if self._rulings.bits(*one) == bits), None)

    def _destinations(self, endpoint: PlacedEndpoint, version: int) -> dict[int, Address]:
        """Return one declared address of an endpoint for each mask of bits, preferring the primary one."""
        addresses = sorted(endpoint.all, key=lambda one: (one[1] == endpoint.addresses[one[0]], one))
        return {self._rulings.bits(*one): one for one in addresses if one[0] == version}

    def _sources(self, endpoint: PlacedEndpoint, version: int) -> dict[int, _Source]:
        """Return one source that port security allows for each mask of bits, preferring declared ones."""
        interface = self._topology.interface(endpoint.end)
        if interface is None:
            return {}
        ranges = [(Subnet.of(_as_prefix(pair.ip)), pair.mac) for pair in interface.allowed if pair.ip]
        if not interface.port_security or not interface.ip:
            ranges.append((Subnet(version, 0, 0), None))
        by_mac = self._rulings.mac_bits.get(endpoint.end, 0)
        sources = {
            bits | by_mac: _Source(address, mac)
            for subnet, mac in ranges
            if subnet.version == version
            for bits, address in self._distinct_addresses(subnet).items()
        }
        return sources | {
            bits: _Source(one, None) for bits, one in self._destinations(endpoint, version).items()
        }

    def _distinct_addresses(self, subnet: Subnet) -> dict[int, Address]:
        """Return one usable address of a subnet for each mask of bits."""
        if subnet not in self._sources_in:
            version = subnet.version
            usable = [
                range(*(parse_ip_address(text)[1] for text in ends)) for ends in USABLE_SOURCES[version]
            ]
            edges = {subnet.first, *(some.start for some in usable), *self._rulings.edges(version)}
            # The second address of a range is a host's even if the range is a subnet, so it comes last.
            numbers = (*sorted(edges), *(edge + 1 for edge in sorted(edges)))
            self._sources_in[subnet] = {
                self._rulings.bits(version, number): (version, number)
                for number in numbers
                if subnet.holds((version, number)) and any(number in some for some in usable)
            }
        return self._sources_in[subnet]

    def _through_nat(self, a: PlacedEndpoint, b: PlacedEndpoint, traffic: Traffic) -> Iterator[Attempt]:
        network, seen_as = self._outside.get(a.end, (a.network, a.addresses.get(4, 0)))
        for entrance in self._entrances.get(b.end, ()) if 4 in a.addresses else ():
            if entrance.network != network:
                continue
            destination = 4, entrance.address
            check = self._paths.check_nat if a.end in self._outside else self._paths.check_on_link
            for ports in _translate_ports(entrance, traffic):
                yield Attempt(
                    (4, a.addresses[4]),
                    destination,
                    self._rulings.bits(4, seen_as),
                    self._rulings.bits(*destination),
                    check(a, destination) or of_reply(self._paths.check_nat(b, (4, seen_as))),
                    ports=ports,
                    is_balanced=entrance.is_balanced,
                )

    def _class_of(self, traffic: Traffic) -> str:
        """Return the name of the class that contains the port of a packet."""
        kinds = (kind for kind in self._nat_traffic if kind.protocol == traffic.protocol)
        return next((kind.name for kind in kinds if _common_port(kind, (traffic.port, traffic.port))), "")

    @cached_property
    def _entrances(self) -> Mapping[str, Sequence[_Entrance]]:
        """Return the floating IPs and port forwards that lead to each endpoint."""
        entrances = defaultdict[str, list[_Entrance]](list)
        for router in self._topology.routers.values() if self._nat_traffic else ():
            network = router.outside or ""
            for text in router.floating:
                found = floating_target(self._topology, router, text)
                if found:
                    entrances[found.end].append(_Entrance(network, pool_range(text).first))
            for forward in router.forwards:
                address = forward_address(router, forward)
                protocol = PROTOCOL_NUMBERS[forward.protocol]
                for text in forward.to:
                    if address is not None and (found := target(self._topology, router, text)):
                        entrances[found.end].append(
                            _Entrance(
                                network, address, protocol, forward.ports, found.port, len(forward.to) > 1
                            )
                        )
        return entrances


def _translate_ports(entrance: _Entrance, traffic: Traffic) -> Iterator[tuple[Traffic, Traffic]]:
    """Yield a packet before and after an entrance, if the entrance delivers some traffic of the class."""
    inside = (entrance.inside_port, entrance.inside_port) if entrance.inside_port else entrance.ports
    if not entrance.protocol:
        yield traffic, traffic
    elif entrance.protocol == traffic.protocol and (port := _common_port(traffic, inside)):
        outside_port = entrance.ports[0] if entrance.inside_port else port
        yield replace(traffic, port=outside_port), replace(traffic, port=port)


def _common_port(traffic: Traffic, ports: Span) -> int:
    """Return the lowest port that a class shares with a range, or 0 if there is none."""
    overlaps = ((max(first, ports[0]), min(last, ports[1])) for first, last in traffic.ports)
    return next((first for first, last in overlaps if first <= last), 0)


def _as_prefix(text: str) -> str:
    return text if "/" in text else f"{text}/{ADDRESS_BITS[6 if ':' in text else 4]}"
