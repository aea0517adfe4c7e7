"""What a network's DHCP and DNS service answers: its own addresses, reservations, names. Pure.

Every host serves the same from the topology alone, so there are no leases to share.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network, IPv6Address, ip_address, ip_interface
from typing import Final, NamedTuple

from vswitchctl.model.document.dhcp import ClientDhcp, Dhcp
from vswitchctl.model.document.lease_time import DEFAULT_LEASE_TIME
from vswitchctl.model.topology import EndpointNode, Network, Topology, split_end
from vswitchctl.topology.addresses.subnet_index import index_subnets
from vswitchctl.topology.queries.nat import outer_addresses, sharing_routers
from vswitchctl.topology.queries.routing import AnyAddress, AnyNetwork, routed_subnets, router_of

MIN_IPV6_PREFIX: Final = 64
"""dnsmasq does not start with a shorter prefix in a DHCPv6 range (dnsmasq(8), --dhcp-range)."""

MAX_IPV6_LEASES: Final = 16
"""This many addresses always fit into a reservation, which dnsmasq reads as a line of 1,024 characters."""

MAX_LABEL_LENGTH: Final = 63
"""RFC 1035 section 2.3.4. dnsmasq ignores a reservation with a longer host name."""


class Reservation(NamedTuple):
    """An endpoint with the addresses that it always gets. name: its host name, '' where another has it.

    options: what it gets beside them.
    """

    end: str
    name: str
    mac: str
    addresses: tuple[AnyAddress, ...]
    options: ClientDhcp | None = None


class ServiceAddress(NamedTuple):
    """An address of the service in a subnet. routed: the gateway's, which the switch itself answers for."""

    address: AnyAddress
    subnet: AnyNetwork
    routed: bool

    def __str__(self) -> str:
        return f"{self.address}/{self.subnet.prefixlen}"


def reservations(topology: Topology) -> dict[str, tuple[Reservation, ...]]:
    """Network with `dhcp` -> its endpoints on all hosts, in the document's order."""
    found: dict[str, list[Reservation]] = {
        name: [] for name, network in topology.networks.items() if network.dhcp is not None
    }
    named: dict[str, dict[str, str]] = {name: {} for name in found}
    for end, interface in topology.endpoints().items() if found else ():
        if interface.network in found:
            node = split_end(end)[0]
            name = host_name(node)
            name = name if named[interface.network].setdefault(name, node) == node else ""
            mac, addresses = topology.endpoint_mac(end), tuple(ip_interface(one).ip for one in interface.ip)
            found[interface.network].append(Reservation(end, name, mac, addresses, interface.dhcp))
    return {name: tuple(ends) for name, ends in found.items()}


def dhcp_settings(topology: Topology) -> Iterator[tuple[tuple[str, ...], str, ClientDhcp]]:
    """Yield the path, the network and the value of every key `dhcp`. A network precedes its clients."""
    for name, network in topology.networks.items():
        if network.dhcp is not None:
            yield ("networks", name, "dhcp"), name, network.dhcp
        for group_name, group in network.portgroups.items():
            if group.dhcp is not None:
                yield ("networks", name, "portgroups", group_name, "dhcp"), name, group.dhcp
    for name, node in topology.nodes.items():
        for interface_name, interface in node.interfaces.items() if isinstance(node, EndpointNode) else ():
            if interface.dhcp is not None:
                yield ("nodes", name, "interfaces", interface_name, "dhcp"), interface.network, interface.dhcp


def lease_time_of(network: Network, client: ClientDhcp | None) -> str:
    """Return the lease time of a client. The client's own setting overrides the network's setting."""
    times = (settings.lease_time for settings in (client, network.dhcp) if settings is not None)
    return next(filter(None, times), DEFAULT_LEASE_TIME)


def has_default_route(network: Network, client: ClientDhcp | None) -> bool:
    """Return whether a client receives a default route if its subnet has a router."""
    choices = (settings.default_route for settings in (client, network.dhcp) if settings is not None)
    return next((choice for choice in choices if choice is not None), True)


def host_name(node: str) -> str:
    """The name of a node in DNS, where a label has letters, digits and '-' alone (RFC 1123 section 2.1)."""
    return re.sub("[^a-z0-9]+", "-", node.lower()).lstrip("-")[:MAX_LABEL_LENGTH].rstrip("-")


def domain_of(name: str, network: Network) -> str:
    """The domain of a network's names. '.internal' is reserved for private networks."""
    own = network.dhcp.domain if network.dhcp is not None else None
    return own or f"{host_name(name)}.internal"


def service_addresses(topology: Topology, name: str) -> tuple[ServiceAddress, ...]:
    """The addresses of a network's service, one in each subnet; none of a network without `dhcp`.

    That of the gateway, where a router of the topology has it: so none is taken from endpoints.
    """
    network = topology.networks[name]
    if network.dhcp is None:
        return ()
    gateways = routed_subnets(network) if name in router_of(topology) else {}
    return tuple(_service_addresses(topology, name, network, gateways))


def client_routers(topology: Topology, name: str) -> dict[AnyNetwork, AnyAddress | None]:
    """IPv4 subnet of a network with `dhcp` -> its clients' router, None for none.

    That is the gateway where a router of the topology has it, else `dhcp.gateway`. The gateway of an outer
    network is none of theirs: it only translates for networks behind it.
    """
    options = topology.networks[name].dhcp or Dhcp()
    outside = [ip_address(options.gateway)] if options.gateway else []
    return {
        one.subnet: one.address if one.routed else next((way for way in outside if way in one.subnet), None)
        for one in service_addresses(topology, name)
        if one.subnet.version == 4
    }


def _service_addresses(
    topology: Topology, name: str, network: Network, gateways: Mapping[AnyNetwork, AnyAddress]
) -> Iterator[ServiceAddress]:
    options = network.dhcp or Dhcp()
    taken = _taken_addresses(topology, name, network) if len(gateways) < len(network.subnets) else set()
    for subnet in index_subnets(network.subnets).subnets:
        if subnet in gateways:
            yield ServiceAddress(gateways[subnet], subnet, routed=True)
        elif isinstance(subnet, IPv4Network):
            own = ip_address(options.address) if options.address else None
            address = own if own is not None and own in subnet else _highest(subnet, taken)
            if address is not None:
                yield ServiceAddress(address, subnet, routed=False)
        else:
            identifier = interface_identifier(topology.service_mac(name))
            yield ServiceAddress(IPv6Address(int(subnet[0]) | identifier), subnet, routed=False)


def _taken_addresses(topology: Topology, name: str, network: Network) -> set[int]:
    """Return the IPv4 addresses of the gateways, and of the next hops and NAT in an outer network."""
    routers = [topology.routers[router] for router in sharing_routers(topology).get(name, ())]
    next_hops = (route.via for router in routers for route in router.routes)
    texts = {network.dhcp.gateway if network.dhcp else None, *network.gateway, *next_hops}
    taken = {int(IPv4Address(text)) for text in texts if text and ":" not in text}
    return taken.union(number for _, number in outer_addresses(topology, name))


def _highest(subnet: IPv4Network, taken: Collection[int]) -> AnyAddress | None:
    """The highest address that hosts may have, but for those taken; None in a subnet of one or two."""
    hosts = range(int(subnet.broadcast_address) - 1, int(subnet.network_address), -1)
    return next((IPv4Address(number) for number in hosts if number not in taken), None)


def interface_identifier(mac: str) -> int:
    """The last 64 bits of the IPv6 addresses made of a MAC: RFC 4291 appendix A (EUI-64)."""
    number = int(mac.replace(":", ""), 16)
    return (number >> 24 << 40 | 0xFFFE << 24 | number & 0xFFFFFF) ^ 1 << 57


def link_local_address(mac: str) -> str:
    """Return the IPv6 link-local address that is derived from a MAC address."""
    return str(IPv6Address(0xFE80 << 112 | interface_identifier(mac)))


def addresses_of_service(topology: Topology, network: str) -> list[str]:
    """Return the addresses of a network's service. The list is empty if the network has no service."""
    served = service_addresses(topology, network) if network in topology.networks else ()
    addresses = [str(service.address) for service in served]
    if any(service.address.version == 6 for service in served):
        addresses.append(link_local_address(topology.service_mac(network)))
    return addresses
