"""Validates the shape of marked data with pydantic: a Topology, and errors in plain words with their lines.

Where parts are malformed, the rest is kept, so that its meaning can be checked in the same run.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, cast

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from vswitchctl.model.document.declaration import declared_keys, nested_models
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.topology import Topology
from vswitchctl.topology.document import MAX_FINDINGS, TOO_MANY_ERRORS, Finding
from vswitchctl.topology.loading.error_messages import in_words, kind_of
from vswitchctl.topology.loading.key_paths import declarations_at
from vswitchctl.topology.loading.marked_data import (
    MarkedDict,
    MarkedList,
    Path,
    Place,
    path_text,
    place_of,
    shown,
)
from vswitchctl.topology.loading.unknown_keys import keys_at
from vswitchctl.topology.nearest import nearest

BOOLEAN_KEYS: Final = frozenset(
    name
    for model in nested_models(Topology)
    for name, declared in declared_keys(model).items()
    if declared.accepts_boolean
)
"""The names of all keys that accept true and false."""
NAMED_SECTIONS: Final = tuple(
    name for name, declared in declared_keys(Topology).items() if dict in declared.containers
)
EXTENSION: Final = "x-"
"""Start of top-level keys that are no part of the topology, as in Compose files: a place for YAML anchors."""

_PLACEHOLDER = "unnamed"
_ROUNDS = 4
"""Maximum rounds. Removing a malformed part can reveal others; in known cases the third round finds none."""


@dataclass(slots=True)
class Shape:
    """topology: of the well-shaped parts, None where nothing is left. findings: every malformed part.

    broken: entities that are malformed ('nodes/web1', 'links/3'; 'nodes/*' for a whole section).
    links: the place of each link of `topology` in the document's list.
    """

    topology: Topology | None
    findings: list[Finding] = field(default_factory=list)
    broken: frozenset[str] = frozenset()
    links: tuple[int, ...] = ()


def check_shape(data: Any, place: Place) -> Shape:
    """Validate data of any kind; never raises."""
    if not isinstance(data, MarkedDict):
        message = f"a topology must be a mapping of keys to values, but the document contains {kind_of(data)}"
        remedy = "start the document with 'name: my-network'"
        return Shape(None, [Finding("error", place.file, place.line or 1, "", message, remedy)])
    data = _without_nulls(data)
    findings = _booleans(data, place)
    data_now, broken, links = data, set[str](), list(range(_length(data.get("links"))))
    for _ in range(_ROUNDS):
        try:
            topology = Topology.model_validate(data_now)
        except ValidationError as error:
            details = error.errors(include_url=False)
            if data_now is data:
                findings += [finding for d in details[:MAX_FINDINGS] for finding in _finding(d, data, place)]
            if len(details) > MAX_FINDINGS:
                return Shape(None, [*findings, Finding("error", place.file, 0, "", *TOO_MANY_ERRORS)])
            data_now, links = _survivors(data_now, details, broken, links)
        else:
            return Shape(topology, findings, frozenset(broken), tuple(links))
    return Shape(None, findings, frozenset(broken))


def _length(value: Any) -> int:
    return len(value) if isinstance(value, list) else 0


def _without_nulls(data: MarkedDict) -> MarkedDict:
    """Return the data without its empty sections, such as 'tenants:' with nothing after the colon.

    If `links` contains a single link instead of a list, the function wraps the link in a list. Sections whose
    names begin with 'x-' are left out.
    """
    clean = MarkedDict(data.place)
    for key, value in data.items():
        if value is None or key.startswith(EXTENSION):
            continue
        if key == "links" and isinstance(value, MarkedDict) and "ends" in value:
            links = MarkedList(value.place)
            links.put(value, value.place)
            value = links  # noqa: PLW2901
        clean.put(key, value, data.places[key])
    return clean


def _booleans(data: MarkedDict, place: Place) -> list[Finding]:
    """Errors for misplaced booleans: pydantic takes true for 1, and few keys are booleans."""
    found: dict[Path, bool] = {}
    walk: list[tuple[Path, Any]] = [((), data)]
    while walk and len(found) < MAX_FINDINGS:
        path, value = walk.pop()
        if isinstance(value, MarkedDict):
            walk += [((*path, key), item) for key, item in value.items() if not isinstance(item, str)]
        elif isinstance(value, MarkedList):
            walk += [
                ((*path, number), item) for number, item in enumerate(value) if not isinstance(item, str)
            ]
        elif isinstance(value, bool) and not _may_be_boolean(path) and not _is_unknown(path, data):
            found[path] = value
    remedies = _remedies(data, found) if found else {}
    findings = []
    for path, value in found.items():
        at, word = place_of(data, path, place), str(value).lower()
        remedy = remedies.get(path, f'write "{word}" in quotes if you mean a string')
        message = f"this key does not accept a boolean such as {word}"
        findings.append(Finding("error", at.file, at.line, path_text(path), message, remedy))
    return findings


def _remedies(data: MarkedDict, booleans: Mapping[Path, bool]) -> dict[Path, str]:
    """What is wanted in place of these booleans, where it is no text: what the same words as texts get."""
    holders = [(_at(data, path[:-1]), path[-1], value) for path, value in booleans.items()]
    try:
        for holder, key, value in holders:
            holder[key] = str(value).lower()
        Topology.model_validate(data)
    except ValidationError as error:
        details = error.errors(include_url=False)
        said = ((_document_path(one, data), in_words(one)) for one in details)
        return {(*path, *inner): _without_value(message, remedy) for path, (message, remedy, inner) in said}
    finally:
        for holder, key, value in holders:
            holder[key] = value
    return {}


def _without_value(message: str, remedy: str) -> str:
    """The remedy, or the message where that is none, or suggests the boolean again, as in 'write [true]'."""
    if remedy and not re.search(r"\b(true|false)\b", remedy):
        return remedy
    return re.sub(r"^'(true|false)': |, but found a string$", "", message)


def _at(data: Any, path: Path) -> Any:
    for step in path:
        data = data[step]
    return data


def _is_unknown(path: Path, data: MarkedDict) -> bool:
    """Whether a key is unknown there, which another finding reports."""
    match path:
        case ("nodes", str(name), *inside, _) if isinstance(data["nodes"].get(name), MarkedDict):
            known = keys_at(("nodes", name, str(data["nodes"][name].get("kind")), *inside))
        case _:
            known = keys_at(path[:-1])
    return known is not None and path[-1] not in known


def _may_be_boolean(path: Path) -> bool:
    """Return whether the key at a path in the file accepts true and false."""
    return any(declared.accepts_boolean for declared in declarations_at(path, has_kind=False).keys)


def _document_path(details: ErrorDetails, data: Any) -> Path:
    """pydantic's location without a union's tag, '[key]', and an index where no list was written."""
    path: list[str | int] = []
    missing = details["type"] in ("missing", "extra_forbidden")
    for number, step in enumerate(details["loc"]):
        if step == "[key]" or (number == 2 and details["loc"][0] == "nodes" and isinstance(step, str)):
            continue
        inside = isinstance(data, MarkedList) if isinstance(step, int) else isinstance(data, MarkedDict)
        if not inside:
            break
        known = (isinstance(data, MarkedDict) and step in data) or (
            isinstance(step, int) and step < len(data)
        )
        if not known:
            return (*path, step) if missing and details["type"] == "extra_forbidden" else tuple(path)
        path.append(step)
        data = data[step]
    return tuple(path)


def _finding(details: ErrorDetails, data: MarkedDict, place: Place) -> list[Finding]:
    path = _document_path(details, data)
    if isinstance(details["input"], bool) and not _may_be_boolean(path) and not _is_unknown(path, data):
        return []
    message, remedy, inner = in_words(details)
    if details["type"] == "missing" and details["loc"][-1] == "tenant":
        remedy = _tenant_remedy(data.get("tenants"))
    at = place_of(data, (*path, *inner), place)
    found = [Finding("error", at.file, at.line, path_text((*path, *inner)), message, remedy)]
    if details["type"] == "union_tag_not_found" and inner:
        found += _rest_of_node(details, inner[0], data, place)
    return found


def _tenant_remedy(tenants: Any) -> str:
    """Return the remedy for a missing `tenant`, which is required unless the file has exactly one tenant."""
    if not isinstance(tenants, MarkedDict) or not tenants:
        return (
            "add a line such as 'tenant: shop' (the key is optional only if 'tenants' lists exactly one "
            "tenant)"
        )
    names = [shown(name, quoted=False) for name in islice(tenants, 3)]
    listed = ", ".join(names) + (", ..." if len(tenants) > len(names) else "")
    return f"choose one of the topology's tenants ({listed}), as in 'tenant: {names[0]}'"


def _rest_of_node(
    details: ErrorDetails, misspelt: str | int, data: MarkedDict, place: Place
) -> list[Finding]:
    """Other errors of a node with a misspelt key 'kind'."""
    kind = str(details["input"][misspelt])
    if kind not in NODE_KINDS:
        return []
    try:
        NODE_KINDS[kind].model_validate({**_without(details["input"], {(misspelt,)}), "kind": kind})
    except ValidationError as error:
        inside = error.errors(include_url=False)
        located = ({**one, "loc": (*details["loc"], kind, *one["loc"])} for one in inside)
        return [finding for one in located for finding in _finding(cast(ErrorDetails, one), data, place)]
    return []


def _survivors(
    data: MarkedDict, details: list[ErrorDetails], broken: set[str], links: list[int]
) -> tuple[MarkedDict, list[int]]:
    """The data without its malformed parts; adds these to `broken`. An unknown key removes only itself."""
    gone: set[Path] = set()
    for error in details:
        path = _document_path(error, data)
        if error["type"] == "extra_forbidden":
            misspelt = nearest(str(path[0]), NAMED_SECTIONS) if len(path) == 1 else None
            broken |= {f"{misspelt}/*"} if misspelt else set()
            gone.add(path)
        elif len(path) > 1 and path[0] in NAMED_SECTIONS:
            broken.add(f"{path[0]}/{path[1]}")
            gone.add(path[:2])
        elif len(path) > 1 and isinstance(path[1], int):
            broken.add(f"{path[0]}/{links[path[1]]}")
            gone.add(path[:2])
        elif path and path[0] != "name":
            broken.add(f"{path[0]}/*")
            gone.add(path[:1])
        else:
            gone.add(("name",))
    kept: MarkedDict = _without(data, gone)
    if "name" not in kept:
        kept.put("name", _PLACEHOLDER, data.place)
    return kept, [number for at, number in enumerate(links) if ("links", at) not in gone]


def _without(data: Any, gone: set[Path]) -> Any:
    """A copy without the given paths, in one pass; shares all that is on no path."""
    below: dict[str | int, set[Path]] = {}
    for path in gone:
        below.setdefault(path[0], set()).add(path[1:])
    if isinstance(data, MarkedDict):
        mapping = MarkedDict(data.place)
        for key, value in data.items():
            if () not in below.get(key, ()):
                kept = _without(value, below[key]) if key in below else value
                mapping.put(key, kept, data.places[key])
        return mapping
    if isinstance(data, MarkedList):
        items = MarkedList(data.place)
        for number, value in enumerate(data):
            if () not in below.get(number, ()):
                kept = _without(value, below[number]) if number in below else value
                items.put(kept, data.places[number])
        return items
    return data
