"""Find the VPN clients of a topology, and the hub through which each tenant's clients connect."""

import hashlib
from collections.abc import Mapping
from ipaddress import collapse_addresses, ip_network
from typing import Final, NamedTuple

from vswitchctl.model.derived import derived
from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.document.node_index import nodes_of_type
from vswitchctl.model.document.nodes import VpnClient
from vswitchctl.model.document.placement import is_here, placement
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vpn import DEVICE
from vswitchctl.model.state.intent import Stored
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.owned_subnets import owned_subnets

TUNNEL_MTU: Final = 1420
"""The packets that fit into WireGuard over IPv6 on a path with an MTU of 1500, as wg-quick(8) assumes."""

WIRE: Final = "wire"
"""The device in a client's namespace that leads to the hub."""


class Client(NamedTuple):
    """A client that has a key. `wire` is the hub's device for it, and `prefixes` has its source addresses."""

    name: str
    key: str
    wire: str
    addresses: tuple[str, ...]
    prefixes: frozenset[str]


class Hub(NamedTuple):
    """The hub of a tenant. `name` is that of its namespace and of its WireGuard device."""

    topology: str
    tenant: str
    name: str
    port: int
    place: str
    clients: tuple[Client, ...]


def default_acl(tenant: str) -> str:
    return f"vpn-{tenant}"


def vpn_clients(topology: Topology) -> Mapping[str, VpnClient]:
    return nodes_of_type(topology, VpnClient)


def hub_name(topology: str, tenant: str) -> str:
    return device_name(topology, f"vpn{tenant}", tenant)


def wire_name(client: str, key: str) -> str:
    """Return the hub's device for a client. It depends on the key, so that a new key gets a new device."""
    return "w" + hashlib.blake2b(f"{client}/{key}".encode(), digest_size=7).hexdigest()


def list_hubs(topology: Topology) -> tuple[Hub, ...]:
    """Return the hubs of a valid topology. A tenant has one only while a client of it has a key."""
    return _list_hubs(topology) if vpn_clients(topology) else ()


@derived("hosts", "tenants", "networks", "nodes", "links")
def _list_hubs(topology: Topology) -> tuple[Hub, ...]:
    nodes = vpn_clients(topology)
    clients = [_describe(topology, name, node, node.key) for name, node in nodes.items() if node.key]
    hubs = []
    for tenant, members in group_by(clients, lambda client: nodes[client.name].tenant).items():
        port = topology.tenants[tenant].vpn.port
        place = placement(topology)[members[0].name]
        hubs.append(Hub(topology.name, tenant, hub_name(topology.name, tenant), port, place, tuple(members)))
    return tuple(hubs)


def _describe(topology: Topology, name: str, node: VpnClient, key: str) -> Client:
    interface = node.interfaces[DEVICE]
    prefixes = collapsed((*interface.bare_ips, *owned_subnets(topology, interface)))
    return Client(name, key, wire_name(name, key), interface.bare_ips, frozenset(prefixes))


def collapsed(texts: tuple[str, ...] | list[str]) -> list[str]:
    """Return the fewest prefixes that cover some addresses and subnets, with IPv4 first."""
    prefixes = [ip_network(text, strict=False) for text in texts]
    result: list[str] = []
    for version in (4, 6):
        of_version = [prefix for prefix in prefixes if prefix.version == version]
        result += map(str, collapse_addresses(of_version))  # type: ignore[type-var]
    return result


def hubs_on(stored: Stored, host: str) -> list[Hub]:
    return [hub for hub in list_hubs(stored.topology) if is_here(hub.place, host, stored.home)]
