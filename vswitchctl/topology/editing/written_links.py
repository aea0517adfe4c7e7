"""Repeat changed links in the data of a file, which has them under `links` or as `bridge` keys.

An *entry* is an item under `links` as the user wrote it. A *link* is always in the long form, whether it
comes from an entry or from a short form such as a `bridge` key.
"""

from collections import Counter, defaultdict
from typing import Any, NotRequired, TypedDict

from vswitchctl.model.identifiers import split_end, with_link_number
from vswitchctl.topology.editing.matching import as_list, fingerprint
from vswitchctl.topology.editing.written_values import carry_over
from vswitchctl.topology.short_forms.bridge_keys import KEY

Data = dict[str, Any]
_Identity = tuple[str, int]
"""The name of a link, and its number among the parallel links of that name."""


class LinkData(TypedDict):
    """A link in the long form. Its other keys are only compared and copied."""

    ends: list[str]
    number: NotRequired[int]


def carry_links(file: Data, old: list[LinkData], new: list[LinkData]) -> Data:
    """Return a copy of the file's data in which the links `new` replace the links `old`.

    `old` begins with the links of the entries, in their order, followed by the links of the short forms.
    """
    if Counter(map(fingerprint, old)) == Counter(map(fingerprint, new)):
        return file
    old_entries = as_list(file.get("links"))
    old_links = list(_by_identity(old).items())
    from_entries = old_links[: len(old_entries)]
    from_short_forms = dict(old_links[len(old_entries) :])

    # Keep each entry whose link still exists.
    entries = []
    without_entry = _by_identity(new)
    for index, (identity, old_link) in enumerate(from_entries):
        if identity in without_entry:
            new_link = without_entry.pop(identity)
            entries.append(carry_over(old_entries[index], old_link, new_link, ("links", index)))

    # A link between switches gets an entry, unless a short form already creates it.
    links_by_endpoint = defaultdict[str, list[LinkData]](list)
    for identity, link in without_entry.items():
        endpoint = split_end(_interface_end(link)).node
        if endpoint:
            links_by_endpoint[endpoint].append(link)
        elif from_short_forms.get(identity) != link:
            entries.append(link)

    # An endpoint with a changed link gets `bridge` keys where they fit, and entries for the rest.
    nodes = dict(file.get("nodes") or {})
    unchanged = set(map(fingerprint, from_short_forms.values()))
    for name, links in links_by_endpoint.items():
        if name in nodes and any(fingerprint(link) not in unchanged for link in links):
            nodes[name], long_links = _with_bridge_keys(nodes[name], links, prefers_keys=not old_entries)
            entries += long_links
    return _with_sections(file, nodes, entries, had_links=bool(old_entries))


def _with_sections(file: Data, nodes: Data, entries: list[Any], *, had_links: bool) -> Data:
    """Return a copy of the file's data with these nodes, and with these entries under `links`."""
    result = {**file, "nodes": nodes} if nodes else dict(file)
    if entries:
        is_single = len(entries) == 1 and isinstance(file.get("links"), dict)
        result["links"] = entries[0] if is_single else entries
    elif had_links:
        del result["links"]
    return result


def _interface_end(link: LinkData) -> str:
    """Return the end that has the form 'node:interface', or '' if the link has none."""
    return next((end for end in link["ends"] if ":" in end), "")


def _by_identity(links: list[LinkData]) -> dict[_Identity, LinkData]:
    """Give each link a name, and a number that tells it from parallel links. The order stays.

    An interface has only one link, which stays the same link if it leads to another bridge.
    """
    counts = Counter[str]()
    by_identity = {}
    for link in links:
        name = _interface_end(link) or with_link_number(" ".join(sorted(link["ends"])), link.get("number", 1))
        by_identity[name, counts[name]] = link
        counts[name] += 1
    return by_identity


def _with_bridge_keys(
    node: Data, links: list[LinkData], *, prefers_keys: bool
) -> tuple[Data, list[LinkData]]:
    """Return the node with `bridge` keys for its links, and the links that need an entry under `links`."""
    interfaces = dict(node.get("interfaces") or {})
    has_interface_keys = any(KEY in interface for interface in interfaces.values())
    if not (prefers_keys or has_interface_keys or KEY in node):
        return node, links
    # This maps the name of an interface to its bridge.
    bridges = dict[str, str]()
    long_links = []
    for link in links:
        name = split_end(_interface_end(link)).interface
        # A `bridge` key stands for a link without settings that names the interface first.
        fits_bridge_key = link.keys() == {"ends"} and ":" in link["ends"][0]
        if fits_bridge_key and name in interfaces:
            bridges[name] = link["ends"][1]
        else:
            long_links.append(link)
    node = dict(node)
    if not has_interface_keys and len(set(bridges.values())) == 1:
        node[KEY] = next(iter(bridges.values()))  # One key on the node serves all its interfaces.
        return node, long_links
    if not bridges:
        node.pop(KEY, None)
    for name, interface in interfaces.items():
        if name not in bridges:
            # The interface has no link, or its link goes under `links`.
            interfaces[name] = {key: value for key, value in interface.items() if key != KEY}
        elif KEY in interface or bridges[name] != node.get(KEY):
            # Update the interface's own key, or add one because the node's key does not name this bridge.
            interfaces[name] = {**interface, KEY: bridges[name]}
    return {**node, "interfaces": interfaces}, long_links
