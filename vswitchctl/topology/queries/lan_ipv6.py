"""Decide what becomes of the IPv6 that a LAN has although the file lists no IPv6 subnet for its network.

The prefixes of such a LAN are unknown, because any machine can set an address by hand. A denial that names
the network therefore covers all IPv6 on its link, including the way to the internet through the LAN's router.

An interface whose port security knows only IPv4 would take an address from that router, and then hang on it.
It gets no router advertisements instead. An adopted network keeps them, because libvirt has offered them.
"""

from collections.abc import Iterator
from typing import NamedTuple

from vswitchctl.model.derived import SHARED_VERSIONS, Appended, derived, derived_index
from vswitchctl.model.document.interfaces import Interface, PortGroup
from vswitchctl.model.document.networks import Network
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import EndpointNode
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP
from vswitchctl.topology.queries.neighbours import networks_with_foreign_switches


class Ipv6User(NamedTuple):
    """An interface or a port group. `is_denied` if its ACLs have a denial that names its own network."""

    name: str
    may_choose: bool
    is_denied: bool


def has_unlisted_ipv6(network: Network) -> bool:
    """Check whether a denial that names a network covers all IPv6 on its link."""
    return lists_only_ipv4(network) and not network.exempt_ipv6


def lists_only_ipv4(network: Network) -> bool:
    return bool(network.subnets) and not any(":" in subnet for subnet in network.subnets)


def drops_all_ipv6(interface: Interface) -> bool:
    """Check whether port security lets an interface use no IPv6 address beyond the link."""
    if not interface.port_security or not interface.ip:
        return False
    allowed = (pair.ip or "" for pair in interface.allowed)
    return not any(":" in text for text in (*interface.ip, *interface.subnets, *allowed))


def list_ipv6_users(topology: Topology, name: str) -> Iterator[Ipv6User]:
    """Yield the interfaces and the port groups of a network that lists only IPv4."""
    network = topology.networks[name]
    denying = _find_denying_acls(topology, name)
    for node_name, device, node in index_nodes(topology).members.get(name, ()):
        interface = node.interfaces[device]
        is_denied = not denying.isdisjoint(interface.enforced_acls)
        yield Ipv6User(f"{node_name}:{device}", not drops_all_ipv6(interface), is_denied)
    groups = {DEFAULT_GROUP: PortGroup()} | network.portgroups if network.libvirt else {}
    for group_name, group in groups.items():
        allows_ipv6 = any(":" in (pair.ip or "") for pair in group.allowed)
        may_choose = network.external_dhcp or allows_ipv6 or not group.port_security
        is_denied = not group.audit and not denying.isdisjoint(group.acls)
        yield Ipv6User(f"the VMs of port group {group_name}", may_choose, is_denied)


def has_same_ipv6_users(old: Topology, new: Topology, name: str) -> bool:
    """Check whether a change leaves alone all that `list_ipv6_users` reads."""
    return (
        old.networks[name] == new.networks[name]
        and index_nodes(old).members.get(name) == index_nodes(new).members.get(name)
        and _find_denying_acls(old, name) == _find_denying_acls(new, name)
    )


def _find_denying_acls(topology: Topology, network: str) -> set[str]:
    return {acl for acl, denied in _list_denied_networks(topology) if denied == network}


@derived("acls", versions=SHARED_VERSIONS)
def _list_denied_networks(topology: Topology) -> set[tuple[str, str]]:
    denied = set[tuple[str, str]]()
    for acl, rules in topology.acls.items():
        denied.update(
            (acl, rule.peer.network) for rule in rules if rule.peer.network and rule.action != "allow"
        )
    return denied


def find_denied_networks(topology: Topology) -> set[str]:
    """Return the networks that a denial names."""
    return {network for _, network in _list_denied_networks(topology)}


def networks_with_foreign_routers(topology: Topology) -> set[str]:
    """Return the networks, other than the adopted ones, in which another router may advertise itself."""
    found = networks_with_foreign_switches(topology) | set(first_advertising_nodes(topology))
    for name, network in topology.networks.items():
        if network.adopted is not None:
            found.discard(name)
        elif any(map(_may_advertise, network.portgroups.values())):
            found.add(name)
    return found


@derived_index("nodes")
def first_advertising_nodes(_: Topology, appended: Appended[dict[str, str]]) -> dict[str, str]:
    """Return, for each network that has one, the first node whose interface may advertise itself."""
    found = dict(appended.earlier or {})
    for name, node in appended.entries:
        if isinstance(node, EndpointNode):
            for interface in filter(_may_advertise, node.interfaces.values()):
                found.setdefault(interface.network, name)
    return found


def _may_advertise(settings: Interface | PortGroup) -> bool:
    return settings.router or not settings.port_security
