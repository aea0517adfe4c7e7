"""Find the source addresses that port security leaves to an interface without an address of its own."""

from collections.abc import Iterator
from ipaddress import IPv4Address, summarize_address_range
from typing import Final, NamedTuple

from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.networks import MAX_NETWORKS
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import split_address
from vswitchctl.topology.queries.assigned_addresses import list_assigned
from vswitchctl.topology.queries.dhcp import service_addresses
from vswitchctl.topology.queries.nat import outer_ranges
from vswitchctl.topology.queries.own_prefixes import division_of
from vswitchctl.topology.queries.owned_subnets import owned_subnets, subnets_of_members

_EVERY_ADDRESS: Final = {4: "0.0.0.0/0", 6: "::/0"}


class FreeAddresses(NamedTuple):
    """The addresses in the prefixes `usable` that are in none of the prefixes and addresses `taken`."""

    usable: tuple[str, ...]
    taken: tuple[str, ...]


@derived(*GRAPH, variants=MAX_NETWORKS)
def free_addresses(topology: Topology, name: str) -> FreeAddresses | None:
    """Return the free addresses of a network, or None if every address is free.

    The usable addresses lie in the network's subnets. If it has no subnet of an IP version, as on a LAN with
    its own DHCP server, all addresses outside the related networks are usable.
    """
    network = topology.networks[name]
    if network.any_source:
        return None
    usable = list(network.subnets)
    taken = list(_owned_addresses(topology, name))
    for version in _EVERY_ADDRESS.keys() - map(_version_of, network.subnets):
        usable.append(_EVERY_ADDRESS[version])
        taken += (subnet for subnet in _related_subnets(topology, name) if _version_of(subnet) == version)
    if not network.subnets and not taken:
        return None
    return FreeAddresses(tuple(usable), tuple(dict.fromkeys(taken)))


def _version_of(text: str) -> int:
    return 6 if ":" in text else 4


def _owned_addresses(topology: Topology, name: str) -> Iterator[str]:
    """Yield the addresses of a network's interfaces, virtual IPs, routers and services."""
    network = topology.networks[name]
    interfaces = [node.interfaces[nic] for _, nic, node in index_nodes(topology).members.get(name, ())]
    for interface in interfaces:
        yield from interface.bare_ips
        yield from owned_subnets(topology, interface)
    allow_lists = [interface.allowed for interface in interfaces]
    allow_lists += [group.allowed for group in network.portgroups.values()]
    for pairs in allow_lists:
        yield from (pair.ip for pair in pairs if pair.ip and _is_single(pair.ip))
    yield from list_assigned(network)
    yield from division_of(network).list_prefixes(list_assigned(network))
    yield from network.gateway
    yield from (str(service.address) for service in service_addresses(topology, name))
    if network.host_ip:
        yield network.host_ip
    for router in topology.routers.values():
        if router.outside == name:
            for (first, last), _ in outer_ranges(router):
                yield from map(str, summarize_address_range(IPv4Address(first), IPv4Address(last)))


def _is_single(text: str) -> bool:
    _, length = split_address(text)
    return length in (None, {4: 32, 6: 128}[_version_of(text)])


def _related_subnets(topology: Topology, name: str) -> Iterator[str]:
    """Yield the subnets of the same tenant or router. Any other network may reuse the addresses of a LAN."""
    tenant = topology.networks[name].tenant
    routed = set[str]()
    for router in topology.routers.values():
        if name in router.networks:
            routed.update(router.networks)
    for other_name, other in topology.networks.items():
        if other.tenant == tenant or other_name in routed:
            yield from subnets_of_members(topology, other_name)
