"""Represent the history of a topology as a chain of JSON merge patches (RFC 7396).

Each old version (generation) is stored as a patch against the next newer version. The size of a patch depends
on the change and not on the size of the topology. To restore a version, start with the current topology and
apply the patches from newest to oldest.

Patches work on a `Form`, which is a topology as plain dictionaries. All objects, including links, are keyed
by name, so a patch contains only the differences. JSON objects are unordered, so a patch also records the
order of the names if merging would produce the wrong order.
"""

from __future__ import annotations

import base64
import json
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from vswitchctl.model.document.spellings import STORED
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import SEPARATE, Topology
from vswitchctl.plurals import counted
from vswitchctl.topology.change_set import (
    SECTIONS,
    ChangeSet,
    flat_sources,
    named_entities,
)

Form = dict[str, Any]
"""A topology document as a dictionary with the keys 'topology' and 'sources'.

An empty dictionary represents a topology that does not exist.
"""

Patch = dict[str, Any]
"""The difference between two topology documents.

The key 'merge' contains an RFC 7396 patch. The optional key 'order' maps a path such as 'topology/nodes' to
the ordered names at that path.
"""

MAX_GENERATIONS: Final = 50
"""The maximum number of versions in the history of one topology.

This limit covers some weeks of manual changes or some hours of automated changes. In a file with 10,000
endpoints, an edit that shifts all line numbers produces a patch of about 200 kB. A topology's history
therefore uses at most about 10 MB of a daemon's memory.
"""

MAX_DESTROYED_HISTORIES: Final = 20
"""Only this many of the most recently destroyed topologies keep their history.

Each such history stores a complete topology document.
"""

NOUNS: Final = {
    "hosts": "host",
    "tenants": "tenant", "networks": "network", "nodes": "node", "links": "link", "qos": "QoS profile",
    "groups": "group", "acls": "ACL", "routers": "router",
}  # fmt: skip

MAX_SOURCE_LOOKUPS: Final = 1000
"""The threshold above which a topology's 'file:line' locations are copied into a dictionary.

For many lookups, creating the dictionary is faster than finding each location separately.
"""

MAX_SUMMARY_ITEMS: Final = 4
"""The one-line summary of a history entry lists at most this many changes."""


def form_of(topology: Topology, sources: Mapping[str, str]) -> Form:
    """Convert a topology to plain dictionaries to which JSON patches can be applied.

    `sources` gives the file and line of each object. Links between the same two endpoints are distinguished
    by their order. If an uplink does not set `lan`, an empty string is stored.
    """
    data: dict[str, Any] = topology.model_dump(mode="json", exclude_defaults=True)
    if topology.links:
        data["links"] = dict(zip(named_entities(topology, "links"), data["links"], strict=True))
    for node in data.get("nodes", {}).values():
        if node["kind"] == "uplink":
            node.setdefault("lan", "")
    return {"topology": data, "sources": dict(sources)}


def outline_of(topology: Topology) -> Form:
    """Return only the networks, nodes and links of a topology, as a dictionary.

    These sections are enough to record the creation of the topology in the change history.
    """
    sections = {"networks": topology.networks, "nodes": topology.nodes, "links": topology.links}
    return {"topology": sections, "sources": {}}


def forms_of(
    change: ChangeSet, before: Stored, after: Topology, ordered: Collection[str] = SECTIONS
) -> tuple[Form, Form]:
    """Return two dictionaries with the old and the new values of a topology's changed objects.

    `ordered` lists topology sections, such as 'nodes'. These sections also include the names of unchanged
    objects, so that an undo can restore the original order.
    """
    return (
        _reduced_form(change, before.topology, _old_sources(change, before), ordered),
        _reduced_form(change, after, change.sources, ordered),
    )


def _old_sources(change: ChangeSet, before: Stored) -> dict[str, str]:
    sources = flat_sources(before.sources) if len(change.sources) > MAX_SOURCE_LOOKUPS else before.sources
    return {entity: sources.get(entity, "") for entity in change.sources}


def _reduced_form(
    change: ChangeSet, topology: Topology, sources: Mapping[str, str], ordered: Collection[str]
) -> Form:
    empty = Topology(name=topology.name)
    settings = {key: getattr(topology, key) for key in change.settings}
    form = form_of(empty.model_copy(update=settings), {path: line for path, line in sources.items() if line})
    for section in change.sections:
        entities = named_entities(topology, section)
        if not entities:
            continue
        changed = {name: entities[name] for name in change.entities.get(section, ()) if name in entities}
        dumped = form_of(ChangeSet({section: changed}).applied(empty), {})["topology"].get(section, {})
        # Represent each unchanged object by the placeholder True, to record the order of the objects.
        # A placeholder never changes, so it never appears in a patch.
        placeholders = dict.fromkeys(entities, True) if section in ordered else {}
        form["topology"][section] = placeholders | dict(zip(changed, dumped.values(), strict=True))
    return form


def document_of(form: Form) -> tuple[Topology, dict[str, str]]:
    """Convert a document from plain dictionaries back to a topology and its source locations.

    Raises pydantic.ValidationError if this version of vswitchctl does not accept the document.
    """
    data = dict(form["topology"])
    if "links" in data:
        data["links"] = list(data["links"].values())
    if "nodes" in data:
        data["nodes"] = {name: _with_lan(node) for name, node in data["nodes"].items()}
    return Topology.model_validate(data, context=STORED), dict(form.get("sources", {}))


def _with_lan(node: Form) -> Form:
    """Convert the `lan` setting of an uplink from its stored format. Other nodes are unchanged.

    Uplinks had no `lan` setting before schema 1.21. Each of those older uplinks gets its own LAN.
    """
    return {**node, "lan": node.get("lan", SEPARATE) or None} if node["kind"] == "uplink" else node


def create_patch(source: Form, target: Form) -> Patch:
    """Return the patch that turns `source` into `target`."""
    order: dict[str, list[str]] = {}
    return _patch(_create_merge_patch(source, target, (), order), order)


def _patch(merge: Form, order: Mapping[str, list[str]]) -> Patch:
    return {"merge": merge, "order": dict(order)} if order else {"merge": merge}


def _create_merge_patch(
    source: Mapping[str, Any], target: Mapping[str, Any], path: tuple[str, ...], order: dict[str, list[str]]
) -> Form:
    merge: Form = {key: None for key in source if key not in target}
    for key, value in target.items():
        old_value = source.get(key)
        if isinstance(value, dict) and isinstance(old_value, dict):
            nested_patch = _create_merge_patch(old_value, value, (*path, key), order)
            if nested_patch:
                merge[key] = nested_patch
        elif key not in source or value != old_value:
            merge[key] = value
    if _has_order(path) and list(target) != [
        *(key for key in source if key in target),
        *(key for key in target if key not in source),
    ]:
        order["/".join(path)] = list(target)
    return merge


def _has_order(path: tuple[str, ...]) -> bool:
    """Return whether the dictionary at `path` must keep the order of its keys.

    The order matters in top-level sections, such as 'nodes', and in the interfaces of a node.
    """
    match path:
        case ("topology", _):
            return True
        case ("topology", "nodes", _, "interfaces"):
            return True
    return False


def apply_patch(source: Form, patch: Patch) -> Form:
    """Return the result of applying a patch to `source`, without modifying `source`."""
    target: Form = _apply_merge_patch(source, patch["merge"])
    for path, names in patch.get("order", {}).items():
        *parent_keys, last = path.split("/")
        parent = target
        for key in parent_keys:
            parent = parent[key]
        parent[last] = {name: parent[last][name] for name in names}
    return target


def _apply_merge_patch(target: Any, patch: Any) -> Any:
    """Apply a JSON merge patch to a copy of `target`, as specified in RFC 7396 section 2."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = _apply_merge_patch(result.get(key), value)
    return result


def undo_patch(old: Form, new: Form, ordered: Collection[str] = SECTIONS) -> Patch:
    """Return the patch that undoes a topology change.

    Create `old` and `new` with `forms_of`, and pass the same value of `ordered` to both functions.
    """
    patch = create_patch(new, old)
    incomplete = {f"topology/{section}" for section in SECTIONS if section not in ordered}
    order = {path: names for path, names in patch.get("order", {}).items() if path not in incomplete}
    return _patch(patch["merge"], order)


def adapt_patch_to_sources(former: Patch, change: ChangeSet, before: Stored) -> Patch:
    """Extend the undo patch `former` so that it also restores the old 'file:line' locations.

    This is needed after an edit that only moves definitions within the topology files. `before` is the
    topology before that edit.
    """
    if former["merge"].get("sources", {}) is None:
        return former
    old_sources = _old_sources(change, before)
    sources = {path: line or None for path, line in old_sources.items() if line != change.sources[path]}
    return {**former, "merge": {**former["merge"], "sources": sources | former["merge"].get("sources", {})}}


def encode_patch(patch: Patch) -> str:
    """Encode a patch for storage in OVSDB as compressed JSON in base64."""
    text = json.dumps(patch, ensure_ascii=False, separators=(",", ":"))
    return base64.b64encode(zlib.compress(text.encode())).decode()


def decode_patch(text: str) -> Patch:
    patch: Patch = json.loads(zlib.decompress(base64.b64decode(text)))
    return patch


def summary(before: Form, after: Form) -> str:
    """Summarize a change in one line, such as 'node web3 added, 2 links added, ACL web changed'.

    If the topology was created or destroyed, the summary counts its networks, nodes and links.
    """
    old, new = before.get("topology", {}), after.get("topology", {})
    if not old or not new:
        return describe_contents(old or new)
    descriptions = [
        text
        for section in NOUNS
        for text in _describe_section_changes(section, old.get(section, {}), new.get(section, {}))
    ]
    descriptions += [
        f"{name} changed" for name in ("description", "expect") if old.get(name) != new.get(name)
    ]
    more = len(descriptions) - MAX_SUMMARY_ITEMS
    return (
        ", ".join(descriptions[:MAX_SUMMARY_ITEMS]) + (f", and {more} more" if more > 0 else "")
        or "order changed"
    )


def describe_contents(topology: Mapping[str, Any]) -> str:
    """Describe the size of a topology in one line, such as '2 networks, 5 nodes, 4 links'."""
    counts = ((section, len(topology.get(section, ()))) for section in ("networks", "nodes", "links"))
    return ", ".join(counted(count, NOUNS[section]) for section, count in counts)


def _describe_section_changes(section: str, old: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[str]:
    yield from _describe_action(section, (name for name in new if name not in old), "added")
    yield from _describe_action(section, (name for name in old if name not in new), "removed")
    yield from _describe_action(
        section, (name for name in new if name in old and new[name] != old[name]), "changed"
    )


def _describe_action(section: str, names: Iterable[str], what: str) -> Iterator[str]:
    changed_names = list(names)
    if len(changed_names) == 1:
        name = changed_names[0].partition(" ")[0]
        yield f"{NOUNS[section]} {name} {what}"
    elif changed_names:
        yield f"{counted(len(changed_names), NOUNS[section])} {what}"


def entity_summary(change: ChangeSet, before: Topology) -> str:
    """Summarize a change to a single ACL, group or node, for example 'node web3 added'.

    Changed links are ignored. Return '' unless the change affects exactly one object and no top-level
    setting.
    """
    changed = [
        (section, name, entity)
        for section, entities in change.entities.items()
        if section != "links"
        for name, entity in entities.items()
    ]
    if len(changed) != 1 or change.settings:
        return ""
    section, name, entity = changed[0]
    action = "removed" if entity is None else "changed" if name in getattr(before, section) else "added"
    rules = f" ({counted(len(entity), 'rule')})" if isinstance(entity, tuple) else ""
    return f"{NOUNS[section]} {name} {action}{rules}"
