"""Name the changes whose effect the comparison of traffic does not fully know.

The tables list what is known, so a new key counts as not compared until it is added here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from vswitchctl.model.entity_id import Section
from vswitchctl.model.topology import EndpointNode, Topology
from vswitchctl.model.views.plan import DeclaredChange
from vswitchctl.planning.declared.difference import COSMETIC_KEYS
from vswitchctl.planning.declared.values import format_fields

_NIC_KEYS: Final = "network ip chosen mac acls audit dhcp_server trunk qos storm"
_NODE_KEYS: Final = "host tenant movable"

KNOWN_KEYS: Final = {
    "ACL rule": "position direction action protocol ports icmp_type stateful log from to",
    "QoS profile": "max_rate burst min_rate max_pps mechanism dscp",
    "assertion": "protocol ports from to except",
    "bridge": "host datapath",
    "floating IP": "to",
    "group": "members addresses",
    "host-port": _NODE_KEYS,
    "interface": _NIC_KEYS,
    "link": "kind cost",
    "namespace": _NODE_KEYS,
    "network": "tenant subnets range reserved vni mac_ageing storm libvirt",
    "port forward": "to affinity",
    "port group": _NIC_KEYS,
    "route": "network",
    "router": "tenant networks connects outside nat",
    "tun": _NODE_KEYS,
    "vm": _NODE_KEYS,
}
"""The keys of each kind of object that the comparison models, or that neither allow nor block traffic."""

UNKNOWN_NEIGHBOURS: Final = frozenset({"uplink", "lan"})
"""The file does not say which systems are behind these objects."""


def list_uncompared(changes: Iterable[DeclaredChange], new: Topology) -> Iterator[str]:
    """Yield a phrase for each change of an existing topology that may affect more traffic than is listed."""
    for change in changes:
        if change.cosmetic:
            continue
        keys = [field.key.partition(".")[0] for field in change.fields]
        is_route_of_node = change.kind == "route" and not Section.ROUTERS.has(change.entity)
        is_new_nic = change.action == "add" and change.kind in ("interface", "port group")
        if change.kind in UNKNOWN_NEIGHBOURS or is_route_of_node:
            yield f"{change.kind} {change.name}"
        elif change.action == "change" or is_new_nic:
            yield from _unknown_keys(change.kind, change.name, keys)
        elif change.action == "add" and Section.NODES.has(change.entity):
            yield from _unknown_keys_of_interfaces(change.name, new)


def _unknown_keys_of_interfaces(name: str, topology: Topology) -> Iterator[str]:
    node = topology.nodes[name]
    if isinstance(node, EndpointNode):
        for interface, settings in node.interfaces.items():
            yield from _unknown_keys("interface", f"{name}:{interface}", format_fields(settings, ()))


def _unknown_keys(kind: str, name: str, keys: Iterable[str]) -> Iterator[str]:
    known = {*KNOWN_KEYS.get(kind, "").split(), *COSMETIC_KEYS}
    unknown = [key for key in dict.fromkeys(keys) if key not in known]
    if unknown:
        yield f"{', '.join(unknown)} of {kind} {name}"
