"""List the routes by which the DNS service answers the machines behind the endpoints of its network.

The service's frames bypass the ACLs, so it has no default route. An endpoint could otherwise have replies
sent to any address that it can forge.
"""

from collections.abc import Iterator
from ipaddress import ip_address, ip_network
from itertools import product

from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.queries.dhcp import service_addresses
from vswitchctl.topology.queries.owned_subnets import interfaces_with_subnets
from vswitchctl.topology.queries.routing import find_router


def return_routes(topology: Topology, network: str) -> dict[str, str]:
    """Map each subnet behind the network's endpoints to its next hop."""
    servers = service_addresses(topology, network)
    on_link = {str(server.subnet) for server in servers}
    own_addresses = {server.address for server in servers}
    routes: dict[str, str] = {}
    for to, via in _list_candidates(topology, network):
        subnet = ip_network(to)
        next_hop = ip_address(via)
        is_neighbour = next_hop not in own_addresses and any(next_hop in one.subnet for one in servers)
        if is_neighbour and subnet.version == next_hop.version and subnet.prefixlen and to not in on_link:
            routes.setdefault(to, via)
    return routes


def has_way_back(topology: Topology, network: str, address: str) -> bool:
    """Check whether the service can send a reply to an address."""
    client = ip_address(address)
    subnets = [server.subnet for server in service_addresses(topology, network)]
    subnets += map(ip_network, return_routes(topology, network))
    return (client.version == 6 and client.is_link_local) or any(client in subnet for subnet in subnets)


def _list_candidates(topology: Topology, network: str) -> Iterator[tuple[str, str]]:
    for interface in interfaces_with_subnets(topology).values():
        if interface.network == network:
            yield from product(interface.subnets, interface.bare_ips)
    router = find_router(topology, network)
    dhcp = topology.networks[network].dhcp
    yield from ((route.to, route.via) for route in (router.routes if router else ()))
    yield from ((route.to, route.via) for route in (dhcp.routes if dhcp else ()))
