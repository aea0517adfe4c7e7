"""Expands `bridge: NAME` on a node or an interface into a link."""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.document.vlan_interfaces import base_of, tag_of
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.topology.loading.error_messages import kind_of
from vswitchctl.topology.loading.marked_data import MarkedDict, Path, shown
from vswitchctl.topology.short_forms.expansion import ENDPOINT_KINDS, Expansion, Origin, copy_of, is_name

KEY: Final = "bridge"
BRIDGE_KINDS: Final = ("bridge", "linux-bridge")


class BridgeKey(NamedTuple):
    """The value and the file position of one `bridge` key. `bridge` is None if the value is invalid."""

    bridge: str | None
    origin: Origin


@dataclass(slots=True)
class NodeKeys:
    """The `bridge: NAME` settings that a topology file gives for one node and for its interfaces."""

    of_node: BridgeKey | None = None
    of_interfaces: dict[str, BridgeKey] = field(default_factory=dict)


Resolver = Callable[[BridgeKey], str | None]
"""A function that resolves a `bridge` key to a bridge name, or reports an error and returns None."""

_Links = Mapping[str, Collection[str]]
"""Maps each node or interface to the nodes or interfaces that it is linked to."""


def take_bridge_keys(expansion: Expansion) -> dict[str, NodeKeys]:
    """Remove the `bridge` keys from the document, and return the removed keys grouped by node."""
    keys_by_node = {}
    for name, node in expansion.entries("nodes"):
        keys = NodeKeys()
        stripped_node = node
        if KEY in node:
            keys.of_node = _read_key(expansion, node, ("nodes", name))
            stripped_node = node.without(KEY)
        interfaces = node.get("interfaces")
        written_interfaces: Mapping[str, Any] = interfaces if isinstance(interfaces, MarkedDict) else {}
        for interface_name, interface in written_interfaces.items():
            if not isinstance(interface, MarkedDict) or KEY not in interface:
                continue
            # Copy the node before its first change, because a YAML alias may share it.
            if stripped_node["interfaces"] is interfaces:
                stripped_node = copy_of(stripped_node)
                stripped_node["interfaces"] = copy_of(stripped_node["interfaces"])
            stripped_node["interfaces"][interface_name] = interface.without(KEY)
            key = _read_key(expansion, interface, ("nodes", name, "interfaces", interface_name))
            if key:
                keys.of_interfaces[interface_name] = key
        if stripped_node is not node:
            expansion.replace("nodes", name, stripped_node)
            keys_by_node[name] = keys
    return keys_by_node


def _read_key(expansion: Expansion, holder: MarkedDict, path: Path) -> BridgeKey | None:
    value = holder[KEY]
    origin = Origin((*path, KEY), holder.places[KEY])
    if value is None:
        return None
    if isinstance(value, str):
        return BridgeKey(value, origin)
    remedy = "name one bridge, as in 'bridge: br0'"
    if isinstance(value, list):
        remedy = (
            "specify a single bridge, as in 'bridge: br0'. To use several bridges, give each interface its "
            "own 'bridge' key, or declare the connections in the 'links' section"
        )
    expansion.report(origin, f"expected the name of a bridge, but found {kind_of(value)}", remedy)
    return BridgeKey(None, origin)


def expand_bridge_keys(expansion: Expansion, keys_by_node: Mapping[str, NodeKeys], resolve: Resolver) -> None:
    """Add a link to the named bridge for each `bridge: NAME` setting, unless the link already exists."""
    if not keys_by_node:
        return
    links = defaultdict[str, dict[str, None]](dict)  # Each inner dict serves as an ordered set.
    for end, peer in expansion.linked_ends():
        links[end][peer] = None

    def resolved(key: BridgeKey) -> BridgeKey:
        bridge = None if key.bridge is None else resolve(key)
        if bridge is None:
            expansion.omit_link()
        return key._replace(bridge=bridge)

    for name, written_keys in keys_by_node.items():
        node = expansion.data["nodes"][name]
        node_key = resolved(written_keys.of_node) if written_keys.of_node else None
        keys = NodeKeys(
            node_key, {interface: resolved(key) for interface, key in written_keys.of_interfaces.items()}
        )
        if not is_name(name) or node.get("kind") not in tuple(NODE_KINDS):
            expansion.omit_link()  # Skip a node with an invalid name or kind. It is reported later.
        elif node["kind"] in ENDPOINT_KINDS:
            _link_interfaces(expansion, name, node.get("interfaces"), keys, links)
        elif node_key and node_key.bridge and node_key.bridge not in links[name]:
            expansion.add_link(name, node_key.bridge, node_key.origin)
            links[node_key.bridge][name] = None


def _link_interfaces(expansion: Expansion, node: str, interfaces: Any, keys: NodeKeys, links: _Links) -> None:
    """Link each interface of an endpoint to its bridge. A VLAN interface shares the link of its parent."""
    names = interfaces if isinstance(interfaces, MarkedDict) else {}
    bridges = set[str | None]()
    for device, members in _group_by_device(node, names, links).items():
        if device in names and device not in members:
            continue  # Skip a VLAN interface whose parent is also a VLAN interface.
        end = f"{node}:{device}"
        interface_keys = look_up_each(keys.of_interfaces, members)
        if device in names:
            device_key = interface_keys.get(device)
        else:
            # The parent is not declared, so the first key of its VLAN interfaces decides.
            device_key = next(iter(interface_keys.values()), None)
        effective_key = device_key or keys.of_node
        # An entry under `links` takes precedence over the keys.
        bridge = next(iter(links.get(end, ())), None)
        if bridge is None and effective_key is not None:
            if effective_key.bridge is None:
                continue
            bridge = effective_key.bridge
            expansion.add_link(end, bridge, effective_key.origin)
        bridges.add(bridge)
        for name, key in interface_keys.items():
            if key.bridge not in (None, bridge):
                expansion.report(key.origin, *_describe_conflict(node, name, device, bridge))
                expansion.omit_link()
    if keys.of_node and keys.of_node.bridge not in (None, *bridges) and not keys.of_interfaces:
        _warn_of_unused(expansion, node, keys.of_node, has_interfaces=bool(names))


def _group_by_device(node: str, interfaces: Collection[str], links: _Links) -> dict[str, list[str]]:
    """Group the interfaces by the device whose link they use, such as 'eth0' for 'eth0' and 'eth0.10'."""
    devices = defaultdict[str, list[str]](list)
    for name in interfaces:
        uses_parent_link = tag_of(name) and base_of(name) and not links.get(f"{node}:{name}")
        device = base_of(name) if uses_parent_link else name
        devices[device].append(name)
    return devices


def _warn_of_unused(expansion: Expansion, node: str, key: BridgeKey, *, has_interfaces: bool) -> None:
    if has_interfaces:
        message = (
            f"'bridge: {key.bridge}' has no effect, because the section 'links' already connects every "
            f"interface of node '{node}'"
        )
        remedy = "remove the 'bridge' key, or remove the node's links from 'links'"
    else:
        message = f"'bridge: {key.bridge}' has no effect, because node '{node}' has no interfaces"
        remedy = "remove the 'bridge' key, or add an interface"
    expansion.report(
        key.origin,
        message,
        remedy,
        "warning",
        concerning("bridge-overridden" if has_interfaces else "bridge-unused"),
    )


def _describe_conflict(node: str, interface: str, device: str, bridge: str | None) -> tuple[str, str]:
    """Return the error message and suggested fix for a `bridge` key that conflicts with an existing link."""
    end = shown(f"{node}:{interface}")
    if interface == device:
        message = f"interface {end} is already linked to node {shown(bridge)} under 'links'"
        return (
            message,
            "remove either this key or the entry under 'links', because an interface can have only one link",
        )
    if bridge is None:
        message = (
            f"VLAN interface {end} cannot have its own bridge. It must use the bridge of its parent "
            f"interface {shown(device)}, but the parent has no bridge"
        )
    else:
        message = (
            f"VLAN interface {end} cannot have its own bridge. It must use bridge {shown(bridge)}, like "
            f"its parent interface {shown(device)}"
        )
    return message, f"remove this key, and set 'bridge' on interface {shown(device)} instead"
