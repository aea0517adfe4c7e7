"""Refuse keys that a host with an older release would not enforce. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from vswitchctl.errors import Conflict
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.dhcp import ClientDhcp
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.topology import EndpointNode, Group, Node, Topology
from vswitchctl.topology.nearest import list_some
from vswitchctl.topology.queries.dhcp import dhcp_settings
from vswitchctl.topology.queries.vm_references import named_endpoints, parse_reference

Release = tuple[int, ...]
ReadHosts = Callable[[], Mapping[str, StoredHost]]

FIRST_WITH_VM_REFERENCES: Final = (0, 3, 0)
"""The first release with NETWORK/DOMAIN, with port groups as peers, and with `allowed` in port groups."""

FIRST_WITH_LEASE_KEYS: Final = (0, 4, 0)
"""The first release with `dhcp.lease_time`, with `dhcp.default_route`, and with `dhcp` in port groups."""


def hosts_before(release: Release, names: Iterable[str], registered: Mapping[str, StoredHost]) -> list[str]:
    """Return the hosts that run an older release. A host that has never connected is left out."""
    return [
        name
        for name in sorted(names)
        if name in registered and tuple(map(int, re.findall(r"\d+", registered[name].version)[:3])) < release
    ]


def refuse_new_keys(topology: Topology, home: str, read_hosts: ReadHosts) -> None:
    """Raise Conflict if a host is too old for the DHCP keys, or for the keys that concern joined VMs.

    An older host finds no VM for such a name, so it would not enforce a rule that denies the VM's traffic.
    `home` is the host of a topology that declares no hosts.
    """
    if any(
        path[2] == "portgroups" or _has_lease_keys(settings) for path, _, settings in dhcp_settings(topology)
    ):
        _require_lease_keys(read_hosts)
    groups = (group for network in topology.networks.values() for group in network.portgroups.values())
    if (
        any(group.allowed for group in groups)
        or any(rule.peer.portgroup for rules in topology.acls.values() for rule in rules)
        or any(parse_reference(text) for _, text in named_endpoints(topology))
    ):
        require_vm_references(topology, home, read_hosts)


def refuse_new_node_keys(node: Node, read_hosts: ReadHosts) -> None:
    """Raise Conflict if a host is too old for the DHCP keys of a single node."""
    interfaces = node.interfaces.values() if isinstance(node, EndpointNode) else ()
    if any(_has_lease_keys(interface.dhcp) for interface in interfaces):
        _require_lease_keys(read_hosts)


def _has_lease_keys(settings: ClientDhcp | None) -> bool:
    return settings is not None and (settings.lease_time is not None or settings.default_route is not None)


def _require_lease_keys(read_hosts: ReadHosts) -> None:
    """Raise Conflict unless all hosts of the cluster know the DHCP keys of release 0.4.0.

    An older release cannot load a topology with these keys. Hosts outside the topology count too, because
    each host reads all topologies to list them and to plan a change.
    """
    hosts = read_hosts()
    if older := hosts_before(FIRST_WITH_LEASE_KEYS, hosts, hosts):
        release = ".".join(map(str, FIRST_WITH_LEASE_KEYS))
        raise Conflict(
            "the vswitchctl release on these hosts is too old to read 'dhcp.lease_time', "
            f"'dhcp.default_route' and the key 'dhcp' in port groups: {list_some(older)}",
            f"upgrade these hosts to vswitchctl {release} or later, and then apply the change again. If a "
            "host no longer exists, remove it with 'vswitchctl host forget HOST'",
        )


def has_new_keys(change: PolicyChange) -> bool:
    """Return whether one ACL or group uses a key that `refuse_new_keys` would look for."""
    if isinstance(change.value, Group):
        return any(map(parse_reference, change.value.members))
    return any(map(_has_new_peer, change.value or ()))


def _has_new_peer(rule: Rule) -> bool:
    return bool(rule.peer.portgroup or parse_reference(rule.peer.interface or ""))


def require_vm_references(topology: Topology, home: str, read_hosts: ReadHosts) -> None:
    """Raise Conflict unless all hosts of the topology know the keys that concern joined VMs."""
    older = hosts_before(FIRST_WITH_VM_REFERENCES, topology.hosts or (home,), read_hosts())
    if older:
        release = ".".join(map(str, FIRST_WITH_VM_REFERENCES))
        raise Conflict(
            (
                "the vswitchctl release on these hosts is too old to enforce all settings of the "
                f"topology: {list_some(older)}. The old release lacks three features: references to VMs "
                "in the form NETWORK/DOMAIN, port groups in ACL rules, and the key 'allowed' in port "
                "groups"
            ),
            f"upgrade these hosts to vswitchctl {release} or later, and then apply the change again",
        )
