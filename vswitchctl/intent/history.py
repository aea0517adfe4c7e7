"""History of a topology: each generation as an RFC 7396 merge patch of the next one. Pure.

Each generation but the last stores the patch that turns the next one's document into its own, so the size is
that of the change, however large the topology. A document is the current one, patched backwards.

A document is plain data here, a `Form`: names in mappings, links by their names, so that a patch has only
what differs. JSON has no order of names, and files do: where patching leaves another, the patch has it.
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
"""{'topology': ..., 'sources': ...}; {} for a topology that does not exist."""

Patch = dict[str, Any]
"""{'merge': an RFC 7396 patch of a Form, 'order': '/'-separated path -> names in their order}."""

GENERATIONS_KEPT: Final = 50
"""Maximum per topology. Some weeks of a person's work, some hours of a program's. An apply that moves every
line of a file of 10,000 endpoints leaves some 200 kB, so at worst a topology's history takes 10 MB of a
daemon."""

DESTROYED_KEPT: Final = 20
"""Maximum number of destroyed topologies with a history, the latest. Each takes a whole document."""

NOUNS: Final = {
    "hosts": "host",
    "tenants": "tenant", "networks": "network", "nodes": "node", "links": "link", "qos": "QoS profile",
    "groups": "group", "acls": "ACL", "routers": "router",
}  # fmt: skip

MAX_SOURCE_LOOKUPS: Final = 1000
"""If more sources change, copying all stored sources is faster than looking each source up."""

MAX_SUMMARY_ITEMS: Final = 4
"""Maximum number of changes that a summary lists."""


def form_of(topology: Topology, sources: Mapping[str, str]) -> Form:
    """The Form of a document. Parallel links differ by their order. Uplinks without a LAN have ''."""
    data: dict[str, Any] = topology.model_dump(mode="json", exclude_defaults=True)
    if topology.links:
        data["links"] = dict(zip(named_entities(topology, "links"), data["links"], strict=True))
    for node in data.get("nodes", {}).values():
        if node["kind"] == "uplink":
            node.setdefault("lan", "")
    return {"topology": data, "sources": dict(sources)}


def outline_of(topology: Topology) -> Form:
    """A Form with what `contents` counts: enough for the summary of a first generation, and its way back."""
    sections = {"networks": topology.networks, "nodes": topology.nodes, "links": topology.links}
    return {"topology": sections, "sources": {}}


def forms_of(
    change: ChangeSet, before: Stored, after: Topology, ordered: Collection[str] = SECTIONS
) -> tuple[Form, Form]:
    """Return the forms before and after a change, reduced to the entities and sources of the change.

    The forms also list the names of the unchanged entities in the `ordered` sections. A patch between the
    forms can therefore restore the order of these sections.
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
        # The placeholder is equal in both forms, so it never appears in a patch.
        placeholders = dict.fromkeys(entities, True) if section in ordered else {}
        form["topology"][section] = placeholders | dict(zip(changed, dumped.values(), strict=True))
    return form


def document_of(form: Form) -> tuple[Topology, dict[str, str]]:
    """Topology and sources. Raises pydantic.ValidationError where this version takes no such document."""
    data = dict(form["topology"])
    if "links" in data:
        data["links"] = list(data["links"].values())
    if "nodes" in data:
        data["nodes"] = {name: _with_lan(node) for name, node in data["nodes"].items()}
    return Topology.model_validate(data, context=STORED), dict(form.get("sources", {}))


def _with_lan(node: Form) -> Form:
    """A node for the model. Uplinks from before schema 1.21, when none shared a LAN, have no `lan`."""
    return {**node, "lan": node.get("lan", SEPARATE) or None} if node["kind"] == "uplink" else node


# -- patches -----------------------------------------------------------------------------------------


def difference(source: Form, target: Form) -> Patch:
    """The patch that turns `source` into `target`."""
    order: dict[str, list[str]] = {}
    return _patch(_difference(source, target, (), order), order)


def _patch(merge: Form, order: Mapping[str, list[str]]) -> Patch:
    return {"merge": merge, "order": dict(order)} if order else {"merge": merge}


def _difference(
    source: Mapping[str, Any], target: Mapping[str, Any], path: tuple[str, ...], order: dict[str, list[str]]
) -> Form:
    merge: Form = {key: None for key in source if key not in target}
    for key, value in target.items():
        there = source.get(key)
        if isinstance(value, dict) and isinstance(there, dict):
            below = _difference(there, value, (*path, key), order)
            if below:
                merge[key] = below
        elif key not in source or value != there:
            merge[key] = value
    if _has_order(path) and list(target) != [
        *(key for key in source if key in target),
        *(key for key in target if key not in source),
    ]:
        order["/".join(path)] = list(target)
    return merge


def _has_order(path: tuple[str, ...]) -> bool:
    """Whether the mapping at a path has names in the order of a file: sections, and a node's interfaces."""
    match path:
        case ("topology", _):
            return True
        case ("topology", "nodes", _, "interfaces"):
            return True
    return False


def patched(source: Form, patch: Patch) -> Form:
    """Apply a patch of `difference`; `source` stays as it is."""
    target: Form = _merged(source, patch["merge"])
    for path, names in patch.get("order", {}).items():
        *above, last = path.split("/")
        holder = target
        for key in above:
            holder = holder[key]
        holder[last] = {name: holder[last][name] for name in names}
    return target


def _merged(target: Any, patch: Any) -> Any:
    """RFC 7396 section 2, on a copy. Path and names of the patch are those of the document."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = _merged(result.get(key), value)
    return result


def undo_patch(old: Form, new: Form, ordered: Collection[str] = SECTIONS) -> Patch:
    """Return the patch that undoes a change. The forms come from `forms_of` with the same `ordered`."""
    patch = difference(new, old)
    incomplete = {f"topology/{section}" for section in SECTIONS if section not in ordered}
    order = {path: names for path, names in patch.get("order", {}).items() if path not in incomplete}
    return _patch(patch["merge"], order)


def undo_of_move(former: Patch, change: ChangeSet, before: Stored) -> Patch:
    """Return `former`, the patch that leads back from `before`, adapted to a change of sources only."""
    if former["merge"].get("sources", {}) is None:
        return former
    old_sources = _old_sources(change, before)
    sources = {path: line or None for path, line in old_sources.items() if line != change.sources[path]}
    return {**former, "merge": {**former["merge"], "sources": sources | former["merge"].get("sources", {})}}


# -- storage format ----------------------------------------------------------------------------------


def packed(patch: Patch) -> str:
    """A patch as text for OVSDB: deflated JSON in base64."""
    text = json.dumps(patch, ensure_ascii=False, separators=(",", ":"))
    return base64.b64encode(zlib.compress(text.encode())).decode()


def unpacked(text: str) -> Patch:
    patch: Patch = json.loads(zlib.decompress(base64.b64decode(text)))
    return patch


# -- summaries ---------------------------------------------------------------------------------------


def summary(before: Form, after: Form) -> str:
    """Changes in one line: 'node web3 added, 2 links added, ACL web changed'. Contents where one is empty."""
    old, new = before.get("topology", {}), after.get("topology", {})
    if not old or not new:
        return contents(old or new)
    said = [
        text for section in NOUNS for text in _changes(section, old.get(section, {}), new.get(section, {}))
    ]
    said += [f"{name} changed" for name in ("description", "expect") if old.get(name) != new.get(name)]
    more = len(said) - MAX_SUMMARY_ITEMS
    return ", ".join(said[:MAX_SUMMARY_ITEMS]) + (f", and {more} more" if more > 0 else "") or "order changed"


def contents(topology: Mapping[str, Any]) -> str:
    """Contents in one line: '2 networks, 5 nodes, 4 links'."""
    counts = ((section, len(topology.get(section, ()))) for section in ("networks", "nodes", "links"))
    return ", ".join(counted(count, NOUNS[section]) for section, count in counts)


def _changes(section: str, old: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[str]:
    yield from _said(section, (name for name in new if name not in old), "added")
    yield from _said(section, (name for name in old if name not in new), "removed")
    yield from _said(section, (name for name in new if name in old and new[name] != old[name]), "changed")


def _said(section: str, names: Iterable[str], what: str) -> Iterator[str]:
    found = list(names)
    if len(found) == 1:
        name = found[0].partition(" ")[0]
        yield f"{NOUNS[section]} {name} {what}"
    elif found:
        yield f"{counted(len(found), NOUNS[section])} {what}"


def entity_summary(change: ChangeSet, before: Topology) -> str:
    """Describe the change of a single ACL, group or node with its links. Return '' for any other change."""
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
