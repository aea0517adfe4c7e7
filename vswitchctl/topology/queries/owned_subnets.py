"""Find the subnets that interfaces own, and the owner of an address in them.

An interface owns the subnets *behind* it, which the key `subnets` or `vm_subnets` lists, and its own prefixes
(see `own_prefixes.py`). Their addresses count as its own in port security, in routers and in rules. They are
the same on every host and nothing is learned, so they move with a VM.

The subnets behind a joined VM belong to its network even while the VM is absent. The router then drops their
packets instead of sending them outside.
"""

from collections import defaultdict
from collections.abc import Mapping
from ipaddress import ip_address, ip_network

from vswitchctl.model.derived import SHARED_VERSIONS, Appended, derived, derived_index
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import Namespace, Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.ip_numbers import parse_ip_address, parse_prefix
from vswitchctl.topology.addresses.subnet_index import SubnetIndex
from vswitchctl.topology.queries.own_prefixes import division_of


def owned_subnets(topology: Topology, interface: Interface) -> tuple[str, ...]:
    """Return the subnets behind an interface, followed by its own prefixes."""
    prefixes = division_of(topology.networks.get(interface.network)).list_prefixes(interface.ip)
    return interface.subnets + prefixes


def owns(topology: Topology, interface: Interface, address: str) -> bool:
    """Check whether an address lies in one of the subnets that an interface owns."""
    owned = owned_subnets(topology, interface)
    if not owned:
        return False
    wanted_version, number = parse_ip_address(address)
    return any(version == wanted_version and number in span for version, span in map(parse_prefix, owned))


@derived_index("nodes")
def interfaces_with_subnets(
    _: Topology, appended: Appended[Mapping[str, Interface]]
) -> Mapping[str, Interface]:
    """Return the interfaces that have subnets behind them, by their names."""
    found = dict(appended.earlier or {})
    for name, node in appended.entries:
        if type(node) is Vm or isinstance(node, Namespace):
            for device, interface in node.interfaces.items():
                if interface.subnets:
                    found[f"{name}:{device}"] = interface
    return found


@derived("nodes", "networks", versions=SHARED_VERSIONS)
def _subnets_by_network(topology: Topology) -> Mapping[str, tuple[str, ...]]:
    found = defaultdict[str, list[str]](list)
    for name, network in topology.networks.items():
        for subnets in network.vm_subnets.values():
            found[name] += subnets
    for interface in interfaces_with_subnets(topology).values():
        found[interface.network] += interface.subnets
    return {name: tuple(dict.fromkeys(subnets)) for name, subnets in found.items()}


def subnets_behind(topology: Topology, network: str) -> tuple[str, ...]:
    """Return the subnets behind all interfaces of a network."""
    return _subnets_by_network(topology).get(network, ())


def subnets_of_members(topology: Topology, network: str) -> tuple[str, ...]:
    """Return the subnets of a network, followed by those behind its interfaces."""
    return topology.networks[network].subnets + subnets_behind(topology, network)


def find_owners(topology: Topology, address: str) -> dict[str, str]:
    """Return the interface that owns a subnet with an address, for each network that has one."""
    parsed = ip_address(address)
    owners = {}
    for network, (index, ends) in _index_owners(topology).items():
        for position in index.positions(parsed.version, int(parsed), int(parsed)):
            owners[network] = ends[position]
    return owners


@derived("nodes", "networks")
def _index_owners(topology: Topology) -> Mapping[str, tuple[SubnetIndex, list[str]]]:
    owners = defaultdict[str, dict[str, str]](dict)
    for end, interface in index_nodes(topology).interfaces.items():
        for subnet in owned_subnets(topology, interface):
            owners[interface.network][subnet] = end
    return {
        network: (SubnetIndex(map(ip_network, by_subnet)), list(by_subnet.values()))
        for network, by_subnet in owners.items()
    }
