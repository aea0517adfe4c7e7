"""Reads netlab's lab topologies (https://netlab.tools/topology-reference/)."""

from collections.abc import Collection, Iterator
from fnmatch import filter as matching_names
from typing import Any, Final

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Hyperedge
from vswitchctl.topology.formats.graph_import.hosts import NETWORK
from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place

_HOST_DEVICES: Final = ("linux",)
"""These netlab device types have the role 'host' by default (see netsim/devices/*.yml in netlab)."""

_SECTIONS_WITH_LINKS: Final = ("vlans", "vrfs")
"""The sections of a netlab file that can define links outside the main 'links' section."""


def read_netlab(data: MarkedDict, notes: Notes) -> AttributedGraph:
    """Convert a netlab topology to a graph.

    Nodes with the role 'host' become namespaces, and all other nodes become bridges. Links become hyperedges,
    because a netlab link can join more than two nodes.
    """
    graph = AttributedGraph(MarkedDict(data.place))
    if isinstance(data.get("name"), str):
        graph.attributes.put("name", data["name"], data.places["name"])
    nodes = dict(_nodes(data))
    groups = _groups_by_node(data, nodes)
    for name, (settings, place) in nodes.items():
        node = MarkedDict(place)
        node.put("kind", "namespace" if _is_host([settings, *groups[name]], data) else "bridge", place)
        node.put("name", name, place)
        graph.vertices.put(name, node, place)
        for key in settings:
            if key not in ("device", "role"):
                notes.attribute(key)
    for key in data:
        if key not in ("name", "nodes", "links", "groups", "defaults", "defaults.device", "vlans"):
            notes.attribute(key)
    for link, place in _links(data):
        ends = list(_linked_nodes(link, nodes))
        attributes = MarkedDict(place)
        link_settings = {
            "cost": get_dotted_key(link, "ospf.cost"),
            "label": get_dotted_key(link, "name"),
            NETWORK: _access_vlan(link),
        }
        for key, value in link_settings.items():
            if value is not None:
                attributes.put(key, value, place)
        graph.hyperedges.append(Hyperedge(tuple((end, "") for end in ends), attributes))
        link_keys = link if isinstance(link, MarkedDict) else ()
        for key in link_keys:
            if key not in nodes and key not in ("interfaces", "name", "ospf.cost", "vlan.access"):
                notes.attribute(key)
    return graph


def get_dotted_key(data: Any, path: str) -> Any:
    """Return the value at a dotted path such as 'defaults.device', or None if the path is missing.

    The file may write the path as nested keys or as a single key that contains the dot.
    """
    if not isinstance(data, MarkedDict):
        return None
    if path in data:
        return data[path]
    head, _, rest = path.partition(".")
    return get_dotted_key(data.get(head), rest) if rest else None


def _nodes(data: MarkedDict) -> Iterator[tuple[str, tuple[MarkedDict, Place]]]:
    """Yield the name, settings and file position of each node in a netlab file.

    The result includes nodes that exist only as members of a group with netlab's `_auto_create` option.
    """
    nodes = data.get("nodes")
    if isinstance(nodes, MarkedDict):
        for name, node in nodes.items():
            place = nodes.places[name]
            yield name, (node if isinstance(node, MarkedDict) else MarkedDict(place), place)
    elif isinstance(nodes, MarkedList):
        for node, place in zip(nodes, nodes.places, strict=True):
            if isinstance(node, MarkedDict):
                yield str(node.get("name")), (node.without("name"), place)
            else:
                yield str(node), (MarkedDict(place), place)
    groups = data.get("groups")
    if isinstance(groups, MarkedDict):
        declared_names = {_node_name(node) for node in nodes or ()}
        for name, place in _auto_created_nodes(groups, declared_names):
            yield name, (MarkedDict(place), place)


def _node_name(node: Any) -> str:
    return str(node.get("name") if isinstance(node, MarkedDict) else node)


def _auto_created_nodes(groups: MarkedDict, declared_names: set[str]) -> Iterator[tuple[str, Place]]:
    """Yield the name of each node that `_auto_create` adds, with the file position of its group."""
    known_names = set(declared_names)
    applies_to_all = get_dotted_key(groups, "_auto_create") is True
    for group_name, group in groups.items():
        if applies_to_all or get_dotted_key(group, "_auto_create") is True:
            for member in _members(group):
                if member not in known_names and member not in groups:
                    known_names.add(member)
                    yield member, groups.places[group_name]


def _members(group: Any) -> list[str]:
    members = group.get("members") if isinstance(group, MarkedDict) else group
    return [str(member) for member in members] if isinstance(members, MarkedList) else []


def _groups_by_node(data: MarkedDict, names: Collection[str]) -> dict[str, list[MarkedDict]]:
    """Return the groups of each node. A group can list its members by name or by wildcard pattern."""
    memberships: dict[str, list[MarkedDict]] = {name: [] for name in names}
    groups = data.get("groups")
    if not isinstance(groups, MarkedDict):
        return memberships
    for group in groups.values():
        if not isinstance(group, MarkedDict) or not ("role" in group or "device" in group):
            continue
        members = set(_members(group))
        patterns = {member for member in members if not set(member).isdisjoint("*?[")}
        members -= patterns
        for pattern in patterns:
            members.update(matching_names(names, pattern))
        for name in members & memberships.keys():
            memberships[name].append(group)
    return memberships


def _is_host(settings: list[MarkedDict], data: MarkedDict) -> bool:
    """Return whether a netlab node is an end host.

    The `role` setting of the node or its groups decides. If no role is set, the device type decides.
    """
    role = next((part["role"] for part in settings if "role" in part), None)
    if role is not None:
        return bool(role == "host")
    default_device = get_dotted_key(data, "defaults.device")
    device = next((part["device"] for part in settings if "device" in part), default_device)
    return device in _HOST_DEVICES


def _links(data: MarkedDict) -> Iterator[tuple[Any, Place]]:
    """Yield every link of a netlab file together with its file position.

    The links come from the section 'links', including nested mappings and link groups, and from the VLAN and
    VRF definitions.
    """
    yield from _flatten_links(data.get("links"))
    for section in _SECTIONS_WITH_LINKS:
        entries = data.get(section)
        if not isinstance(entries, MarkedDict):
            continue
        for entry in entries.values():
            if isinstance(entry, MarkedDict):
                yield from _flatten_links(entry.get("links"))


def _flatten_links(links: Any) -> Iterator[tuple[Any, Place]]:
    if isinstance(links, MarkedDict):
        for part in links.values():
            yield from _flatten_links(part)
    elif isinstance(links, MarkedList):
        for link, place in zip(links, links.places, strict=True):
            if isinstance(link, MarkedDict) and isinstance(link.get("members"), MarkedList):
                yield from _flatten_links(link["members"])
            elif link is not None:
                yield link, place


def _access_vlan(link: Any) -> Any:
    """Return the access VLAN of a netlab link, which determines the network of the attached hosts.

    The setting `vlan.access` can be on the link itself or on one of its interfaces.
    """
    ends = link.values() if isinstance(link, MarkedDict) else ()
    for part in (link, *ends):
        vlan = get_dotted_key(part, "vlan.access")
        if vlan:
            return vlan
    return None


def _linked_nodes(link: Any, nodes: dict[str, Any]) -> Iterator[str]:
    """Yield the names of the nodes that a link connects.

    A link has the form 'r1-r2', [r1, r2], {r1: ..., r2: ...} or {interfaces: [{node: r1}, ...]}.
    """
    if isinstance(link, str):
        if link in nodes:  # The text is the name of one node, which may contain a hyphen.
            yield link
        else:
            yield from (name for name in link.split("-") if name)
        return
    interfaces = link.get("interfaces") if isinstance(link, MarkedDict) else link
    if isinstance(interfaces, MarkedList):
        for interface in interfaces:
            name = interface.get("node") if isinstance(interface, MarkedDict) else interface
            if isinstance(name, str | int):
                yield str(name)
    elif isinstance(link, MarkedDict):
        yield from (key for key in link if key in nodes)
