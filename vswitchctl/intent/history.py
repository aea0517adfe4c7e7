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
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from vswitchctl.intent.sources import changed_sources, flat
from vswitchctl.model.document.spellings import STORED
from vswitchctl.model.state.intent import PolicyChange, Stored
from vswitchctl.model.topology import SEPARATE, Topology, link_name
from vswitchctl.plurals import counted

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

MOST_SAID: Final = 4
"""Maximum number of changes that a summary lists."""


def form_of(topology: Topology, sources: Mapping[str, str]) -> Form:
    """The Form of a document. Parallel links differ by their order. Uplinks without a LAN have ''."""
    data: dict[str, Any] = topology.model_dump(mode="json", exclude_defaults=True)
    if topology.links:
        data["links"] = dict(zip(_link_keys(topology), data["links"], strict=True))
    for node in data.get("nodes", {}).values():
        if node["kind"] == "uplink":
            node.setdefault("lan", "")
    return {"topology": data, "sources": dict(sources)}


def outline_of(topology: Topology) -> Form:
    """A Form with what `contents` counts: enough for the summary of a first generation, and its way back."""
    sections = {"networks": topology.networks, "nodes": topology.nodes, "links": topology.links}
    return {"topology": sections, "sources": {}}


def forms_of(before: Stored, topology: Topology, sources: Mapping[str, str]) -> tuple[Form, Form]:
    """Forms of the stored document and of the next one, without sections and sources that are alike."""
    alike = {
        name: spec.get_default(call_default_factory=True)
        for name, spec in Topology.model_fields.items()
        if name != "name" and getattr(topology, name) is getattr(before.topology, name)
    }
    now, former = flat(sources), flat(before.sources)
    moved = changed_sources(now, former)
    some, others = ({one: found[one] for one in moved if one in found} for found in (former, now))
    return (
        form_of(before.topology.model_copy(update=alike), some),
        form_of(topology.model_copy(update=alike), others),
    )


def _link_keys(topology: Topology) -> Iterator[str]:
    seen: Counter[str] = Counter()
    for link in topology.links:
        name = link_name(link)
        yield f"{name} {seen[name]}"
        seen[name] += 1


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


def undo_of(change: PolicyChange, before: Stored) -> Patch:
    """The patch from the document with the change back to `before`, at the cost of the change alone."""
    entries = getattr(before.topology, change.section)
    there = entries.get(change.name)
    merge: Form = {"topology": {change.section: {change.name: _plain(there)}}}
    merge |= _undo_sources(change, before)
    order = {}
    if change.value is None and change.name != next(reversed(entries), change.name):
        order[f"topology/{change.section}"] = list(entries)
    return _patch(merge, order)


def _plain(value: Any) -> Any:
    """An ACL or group as a Form has it; None where there is none."""
    if isinstance(value, tuple):
        return [rule.model_dump(mode="json", exclude_defaults=True) for rule in value]
    return None if value is None else value.model_dump(mode="json", exclude_defaults=True)


def _undo_sources(change: PolicyChange, before: Stored) -> Form:
    """Patch of the sources of the entity, and of each of its rules before and after."""
    there = getattr(before.topology, change.section).get(change.name)
    rules = range(1, len(there) + 1) if isinstance(there, tuple) else ()
    names = (change.entity, *(f"{change.entity}/{number}" for number in rules))
    was = {name: before.sources[name] for name in names if name in before.sources}
    now = {name: text for name, text in change.sources.items() if text} if change.value is not None else {}
    undo = {name: was.get(name) for name in {**was, **now} if was.get(name) != now.get(name)}
    return {"sources": undo} if undo else {}


def undo_of_move(former: Patch, change: PolicyChange, before: Stored) -> Patch:
    """Update `former`, the patch that leads back from `before`, for a change of an entity's source alone."""
    if former["merge"].get("sources", {}) is None:
        return former
    sources = {**_undo_sources(change, before).get("sources", {}), **former["merge"].get("sources", {})}
    return {**former, "merge": {**former["merge"], "sources": sources}}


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
    more = len(said) - MOST_SAID
    return ", ".join(said[:MOST_SAID]) + (f", and {more} more" if more > 0 else "") or "order changed"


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


def said_of(change: PolicyChange, there: bool) -> str:
    """Summary of a change of policy in one line."""
    what = "removed" if change.value is None else "changed" if there else "added"
    if not isinstance(change.value, tuple):
        return f"{change.noun} {change.name} {what}"
    rules = counted(len(change.value), "rule")
    return f"{change.noun} {change.name} {what} ({rules})"
