"""Compile the configuration files of each network's dnsmasq."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from vswitchctl.features.dhcp.compile_options import OWN_OPTIONS, client_lines, client_tag, subnet_lines
from vswitchctl.features.dhcp.reply_options import NetworkReplies
from vswitchctl.model.document.dhcp import Dhcp
from vswitchctl.model.state.resources import Owner, ServiceSpec
from vswitchctl.model.topology import Topology
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.queries.dhcp import (
    MAX_IPV6_LEASES,
    MIN_IPV6_PREFIX,
    Reservation,
    ServiceAddress,
    domain_of,
    has_default_route,
    lease_time_of,
    reservations,
    service_addresses,
)
from vswitchctl.topology.queries.routing import AnyNetwork, router_of

DEVICE = "eth0"
"""The service's device inside its namespace."""

RELAY_PORT = 5353
"""On 127.0.0.1 of each namespace: queries for names outside the topology go there, and leave by the host."""

ROUTER_SECONDS = 1800
"""Lifetime of the default route in router advertisements: RFC 4861 section 6.2.1, AdvDefaultLifetime."""


class ServicePlace(NamedTuple):
    """A network's service at a bridge. namespace: its name, which the port at the bridge has, too."""

    network: str
    bridge: str
    namespace: str


def compile_services(topology: Topology, places: tuple[ServicePlace, ...]) -> Mapping[str, ServiceSpec]:
    """Return the files of each service, by the name of its namespace."""
    if not places:
        return {}
    mtus, known, together = network_mtus(topology), reservations(topology), _together(topology)
    files = {
        name: _Files(topology, name, mtus[name], known, together.get(name, (name,)))
        for name in {place.network for place in places}
    }
    return {
        place.namespace: ServiceSpec(
            Owner(topology.name, f"networks/{place.network}"),
            files[place.network].settings,
            files[place.network].reservations,
            files[place.network].options,
            files[place.network].names,
            files[place.network].resolvers,
        )
        for place in places
    }


def _together(topology: Topology) -> dict[str, tuple[str, ...]]:
    """Network -> those of its tenant that it reaches by a router, itself included."""
    joined = defaultdict[tuple[str, str], list[str]](list)
    for name, router in router_of(topology).items():
        joined[router, topology.networks[name].tenant].append(name)
    return {name: tuple(names) for names in joined.values() for name in names}


class _Files:
    """The files of one network's service."""

    def __init__(
        self,
        topology: Topology,
        name: str,
        mtu: int,
        known: Mapping[str, tuple[Reservation, ...]],
        together: Iterable[str],
    ) -> None:
        network = topology.networks[name]
        options = network.dhcp or Dhcp()
        domains = {other: domain_of(other, topology.networks[other]) for other in together}
        # A topology from an earlier release can have a subnet with which dnsmasq would not start.
        addresses = [
            address
            for address in service_addresses(topology, name)
            if address.subnet.version == 4 or address.subnet.prefixlen >= MIN_IPV6_PREFIX
        ]
        replies = NetworkReplies(topology, name, mtu)
        routers = replies.routers
        # Each subnet has its router: a tag marks its clients.
        tags = {subnet: f"subnet{n}" for n, subnet in enumerate(routers, 1)} if len(routers) > 1 else {}
        self.resolvers = options.resolvers
        own = known.get(name, ())
        clients = client_lines(replies, own)
        self.reservations = _text(
            _reservation(one, domains[name], has_options=one.mac in clients) for one in own
        )
        self.names = _text(
            line
            for other, domain in domains.items()
            for line in _names(known.get(other, ()), domain, own=other == name)
        )
        self.settings = _text(
            [
                f"# {Owner(topology.name, f'networks/{name}').text}",
                *("no-resolv", "no-hosts", "no-poll", "domain-needed", "no-ping", "dhcp-authoritative"),
                *("leasefile-ro", "dhcp-lease-max=65536", "quiet-dhcp", "quiet-dhcp6", "quiet-ra"),
                # Without this option, dnsmasq finds a lease by its client identifier, which any client can
                # forge.
                "dhcp-ignore-clid",
                # An endpoint without a DNS name could otherwise register any name.
                "dhcp-ignore-names",
                # The host's resolvers would reveal the names of the site's private addresses.
                "bogus-priv" if "host" in options.resolvers else "",
                *(f"interface={DEVICE}", "except-interface=lo", "bind-dynamic"),
                *([f"server=127.0.0.1#{RELAY_PORT}"] if options.resolvers else []),
                f"domain={domains[name]}",
                *(f"local=/{domain}/" for domain in sorted(set(domains.values()))),
                *(f"domain={domains[name]},{subnet},local" for subnet in network.subnets),
                f"dhcp-duid=0,{topology.service_mac(name)}",
                *_ranges(addresses, tags, lease_time_of(network, None)),
                *_advertisements(
                    mtu,
                    [one for one in addresses if one.subnet.version == 6],
                    default_route=has_default_route(network, None),
                ),
            ]
        )
        six = [f"[{one.address}]" for one in addresses if one.subnet.version == 6]
        self.options = _text(
            [
                f"option6:domain-search,{domains[name]}",
                f"option6:dns-server,{','.join(six[:MAX_IPV6_LEASES])}" if six else "",
                *subnet_lines(replies, options, tags),
                *(line for lines in clients.values() for line in lines),
            ]
        )


def _text(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines if line)


def _reservation(one: Reservation, domain: str, *, has_options: bool) -> str:
    """A line of a dhcp-hostsfile.

    It takes one IPv4 address: the first. The name has its domain, since dnsmasq (2.90, option.c) reads a lone
    'ignore' as a setting, and '7' or '30m' as the time of a lease.
    """
    four = [str(address) for address in one.addresses if address.version == 4][:1]
    six = [f"[{address}]" for address in one.addresses if address.version == 6][-MAX_IPV6_LEASES:]
    tags = [f"set:{OWN_OPTIONS}", f"set:{client_tag(one)}"] if has_options else []
    name = [f"{one.name}.{domain}"] if one.name else []
    lease_time = [one.options.lease_time] if one.options and one.options.lease_time else []
    return ",".join([one.mac, *tags, *four, *six, *name, *lease_time]) if four or six else ""


def _names(known: Iterable[Reservation], domain: str, *, own: bool) -> Iterator[str]:
    """Lines as in hosts(5). Names of other networks need their domain."""
    for one in known:
        if one.name:
            short = f" {one.name}" if own else ""
            yield from (f"{address} {one.name}.{domain}{short}" for address in one.addresses)


def _ranges(
    addresses: Iterable[ServiceAddress], tags: Mapping[AnyNetwork, str], lease_time: str
) -> Iterator[str]:
    """The subnets, from which reserved addresses alone are given. tags: subnet -> what marks its clients."""
    for one in addresses:
        mask = one.subnet.netmask if one.subnet.version == 4 else one.subnet.prefixlen
        tag = f"set:{tags[one.subnet]}," if one.subnet in tags else ""
        yield f"dhcp-range={tag}{one.subnet.network_address},static,{mask},{lease_time}"


def _advertisements(mtu: int, addresses: Sequence[ServiceAddress], *, default_route: bool) -> Iterator[str]:
    """Yield the settings of router advertisements. The lifetime 0 gives clients no default route."""
    if addresses:
        lifetime = ROUTER_SECONDS if default_route and any(one.routed for one in addresses) else 0
        yield "enable-ra"
        yield f"ra-param={DEVICE},mtu:{mtu},0,{lifetime}"
