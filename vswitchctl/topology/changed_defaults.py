"""List the defaults that have changed since 0.13.0, each with the key that asks for the former behaviour.

This is the only code that knows a former default. See docs/design/topology-keys.md.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from ipaddress import ip_network
from operator import eq
from typing import Any, Final, NamedTuple

from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.interfaces import PortGroup
from vswitchctl.model.document.nodes import HostPort
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP
from vswitchctl.model.state.upgrade_keys import UpgradeKey, UpgradeKeys
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.queries.free_addresses import free_addresses
from vswitchctl.topology.queries.lan_ipv6 import find_denied_networks, has_unlisted_ipv6, list_ipv6_users
from vswitchctl.topology.queries.own_prefixes import division_of
from vswitchctl.topology.queries.way_out import bridged_networks, networks_leading_to, networks_with_way_out
from vswitchctl.topology.upgrade_keys import value_at

Addition = tuple[tuple[str, ...], Any]
"""The path of a key in a network or a node, and its value in the form of JSON."""


class ChangedDefault(NamedTuple):
    """A changed default. In its texts, {names} stands for the networks or nodes that got the key."""

    find: Callable[[Topology], Iterable[Addition]]
    """Yields the keys that a topology of an earlier release needs. That topology may have errors."""
    key: str
    """The line that a user writes to keep the behaviour."""
    exposure: str
    """The finding of `status` while the key is there, or '' if the former behaviour is harmless."""
    loss: str
    """The warning for a file that lacks the key, or '' if the plan has a warning of its own."""
    outlasts: Callable[[Topology, Topology, UpgradeKey], bool] = lambda before, after, key: False
    """Returns whether the key stays, although a file without it replaces the topology."""


def _forward_dns(topology: Topology) -> Iterator[Addition]:
    for name, network in topology.networks.items():
        is_default = network.dhcp is not None and network.dhcp.resolvers is None
        if is_default and name not in networks_with_way_out(topology):
            yield ("networks", name, "dhcp", "resolvers"), ["host"]


def _allow_any_source(topology: Topology) -> Iterator[Addition]:
    """Find the networks with a checked interface without addresses, which may route for others."""
    names = {
        interface.network
        for interface in topology.endpoints().values()
        if interface.port_security and not interface.ip
    }
    for name, network in topology.networks.items():
        groups = ({DEFAULT_GROUP: PortGroup()} | network.portgroups).values()
        joins_without_address = network.libvirt and (network.external_dhcp or not network.subnets)
        is_affected = name in names or (
            joins_without_address and any(group.port_security for group in groups)
        )
        if is_affected and free_addresses(topology, name) is not None:
            yield ("networks", name, "any_source"), True


def _admit_forwarded(topology: Topology) -> Iterator[Addition]:
    for name, node in topology.nodes.items():
        if type(node) is HostPort:
            yield ("nodes", name, "admit_forwarded"), True


def _keep_local_mtus(topology: Topology) -> Iterator[Addition]:
    if not topology.hosts:
        return
    networks = {
        name: network.model_copy(update={"local_mtu": True}) for name, network in topology.networks.items()
    }
    former = network_mtus(topology.model_copy(update={"networks": networks}))
    for name, mtu in network_mtus(topology).items():
        if mtu < former[name]:
            yield ("networks", name, "local_mtu"), True


def _has_same_mtu(before: Topology, after: Topology, key: UpgradeKey) -> bool:
    """Check that a file does not ask for another MTU, which it would otherwise lower under running VMs."""
    _, name, _ = key.path
    return name in after.networks and after.networks[name].mtu == before.networks[name].mtu


def _keep_subnets_whole(topology: Topology) -> Iterator[Addition]:
    """Find the subnets that would be divided, although several interfaces may have addresses in one /64."""
    for name, network in topology.networks.items():
        divided = map(ip_network, filter(division_of(network).divides, network.subnets))
        ranges = [f"{subnet[0]}-{subnet[-1]}" for subnet in divided]
        if ranges:
            yield ("networks", name, "range"), [*network.range, *ranges]


def _exempt_ipv6(topology: Topology) -> Iterator[Addition]:
    """Find the LANs whose own IPv6 an interface may use, although a denial names their network."""
    for name in sorted(find_denied_networks(topology) & topology.networks.keys()):
        network = topology.networks[name]
        if not has_unlisted_ipv6(network) or not (network.adopted or name in bridged_networks(topology)):
            continue
        if any(user.may_choose and user.is_denied for user in list_ipv6_users(topology, name)):
            yield ("networks", name, "exempt_ipv6"), True


CHANGED_DEFAULTS: Final[Mapping[str, ChangedDefault]] = {
    "dns-forwarding": ChangedDefault(
        _forward_dns,
        key="dhcp: {resolvers: host}",
        exposure="DNS queries leave these networks, which have no other way out: {names}",
        loss="these networks have no way out, so they no longer resolve outside names: {names}",
    ),
    "host-ports": ChangedDefault(
        _admit_forwarded,
        key="admit_forwarded: true",
        exposure="the guests for which a host does NAT count as that host in these ports: {names}",
        loss="the containers and VMs for which a host does NAT can no longer use these host ports: {names}",
    ),
    "port-security": ChangedDefault(
        _allow_any_source,
        key="any_source: true",
        exposure="an interface without 'ip' can forge any source address in these networks: {names}",
        loss="an interface without 'ip' can no longer send from the addresses of other interfaces and "
        "networks, as a router does, unless they are under its 'allowed', in these networks: {names}",
    ),
    "local-mtu": ChangedDefault(
        _keep_local_mtus, key="local_mtu: true", exposure="", loss="", outlasts=_has_same_mtu
    ),
    "lan-ipv6": ChangedDefault(
        _exempt_ipv6,
        key="exempt_ipv6: true",
        exposure="IPv6 passes the denials that name these networks, which list no IPv6 subnet: {names}",
        loss="a denial that names one of these networks also cuts all IPv6 through its LAN, unless you add "
        "the LAN's IPv6 subnet: {names}",
    ),
    "own-prefixes": ChangedDefault(
        _keep_subnets_whole,
        key="range: SUBNET",
        exposure="",
        loss="each interface may now use any address in a /64 of its own in these networks: {names}",
    ),
}
"""The database stores the names, so they must not change."""


def find_upgrade_keys(topology: Topology) -> UpgradeKeys:
    """Return the keys with which a topology of 0.13.0 or earlier keeps all of its traffic."""
    return tuple(
        UpgradeKey(name, path, value, written=value_at(topology, path))
        for name, default in CHANGED_DEFAULTS.items()
        for path, value in default.find(topology)
    )


@derived(*GRAPH, "acls", compare=eq)
def find_keys_after_0_14(topology: Topology) -> UpgradeKeys:
    """Return the keys that a topology of 0.14.0 needs."""
    whole = (
        UpgradeKey("own-prefixes", path, value, written=value_at(topology, path))
        for path, value in _keep_subnets_whole(topology)
    )
    exempt = (UpgradeKey("lan-ipv6", path, value) for path, value in _exempt_ipv6(topology))
    return (*_forward_dns_behind_vlans(topology), *whole, *exempt)


def _forward_dns_behind_vlans(topology: Topology) -> UpgradeKeys:
    """Return the keys of the networks that forwarded DNS, because 0.14.0 took every VLAN for a way out."""
    bridged = bridged_networks(topology)
    closed = list(_forward_dns(topology)) if bridged else []
    forwarded = networks_leading_to(topology, bridged) if closed else ()
    return tuple(UpgradeKey("dns-forwarding", path, value) for path, value in closed if path[1] in forwarded)


def names_by_default(keys: UpgradeKeys) -> Iterator[tuple[str, ChangedDefault, list[str]]]:
    """Yield each default of these keys, with its name and the networks or nodes that have its key."""
    for name, default in CHANGED_DEFAULTS.items():
        names = sorted({key.path[1] for key in keys if key.default == name})
        if names:
            yield name, default, names
