"""Move the user's own attributes of vertices and edges into the key `attributes`, and back."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from vswitchctl.model.document.attributes import ATTRIBUTES, check_attributes
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.topology.document import Finding
from vswitchctl.topology.formats.attributed_graph import AttributedGraph
from vswitchctl.topology.formats.foreign_attributes import (
    CONVERSION,
    DRAWING,
    EMULATE_HINT,
    asks_for_emulation,
    find_anagram,
    find_meant_key,
    is_setting,
)
from vswitchctl.topology.formats.joined_vertices import JOINED, MIGRATED_TO
from vswitchctl.topology.formats.json_source import read_json
from vswitchctl.topology.loading.marked_data import MarkedDict, Place, Source, mark, shown

_MARKS_OF_STATE: Final = frozenset(("status", "reason", "faults"))
STATE: Final = _MARKS_OF_STATE | {"health", "down", "counters"}
"""These attributes describe the state of a running node or link, and are not settings."""

_NUMBERS: Final[Mapping[str, Callable[[str], float]]] = {
    "int": int, "integer": int, "long": int, "float": float, "double": float,
}  # fmt: skip

_RESERVED: Final = frozenset((JOINED, MIGRATED_TO, "port1", "port2", "access network", ""))


@lru_cache(maxsize=1024)
def is_own(section: str, key: str) -> bool:
    """Check that an attribute is neither one of our keys nor a near miss. `section` is 'nodes' or 'links'."""
    if key in DRAWING:
        return True
    return key not in _RESERVED and not is_setting(key) and find_meant_key(section, key) is None


def typed(key: str, text: str, declared_type: str) -> str | float:
    """Convert a number of GraphML or GEXF. One of our keys keeps its text, for its own check."""
    if declared_type in _NUMBERS and not is_setting(key):
        with suppress(ValueError):
            return _NUMBERS[declared_type](text)
    return text


def nest_attributes(
    graph: AttributedGraph, source: Source, skips: Callable[[str], bool] = lambda _: False
) -> None:
    """Copy the user's attributes into `attributes` as far as they fit, and drop the attributes of state.

    The originals stay, because an import reads some, such as `weight`. `is_nested` tells them from the rest.
    """
    for identifier, vertex in graph.vertices.items():
        graph.vertices[identifier] = _nested("nodes", vertex, skips)
    graph.edges = [edge._replace(attributes=_nested("links", edge.attributes, skips)) for edge in graph.edges]
    doubts = _find_doubts("nodes", graph.vertices.values())
    doubts |= _find_doubts("links", (edge.attributes for edge in graph.edges))
    for key, (place, remedy) in doubts.items():
        message = f"the attribute {shown(key)} is kept, but does not affect the network"
        source.findings.append(Finding("warning", *place, CONVERSION, message, remedy))


def _find_doubts(section: str, elements: Iterable[MarkedDict]) -> dict[str, tuple[Place, str]]:
    """Return the first place and a remedy for each kept attribute that may be meant as a setting."""
    doubts: dict[str, tuple[Place, str]] = {}
    for element in elements:
        # An exported edge has `ends`, and its attributes were reported when they first came.
        may_want_emulation = section == "links" and "ends" not in element and "emulate" not in element
        for key in element.keys() - doubts.keys() if ATTRIBUTES in element else ():
            if not is_nested(element, key):
                continue
            if meant := find_anagram(section, key):
                doubts[key] = element.places[key], f"did you mean '{meant}'?"
            elif may_want_emulation and asks_for_emulation(key):
                doubts[key] = element.places[key], EMULATE_HINT
    return doubts


def _nested(section: str, element: MarkedDict, skips: Callable[[str], bool]) -> MarkedDict:
    if element.keys() >= _MARKS_OF_STATE:
        for key in STATE & element.keys():
            element = element.without(key)
    kept = element.get(ATTRIBUTES, {})
    if isinstance(kept, str):  # GraphML has it as JSON.
        kept = read_json(kept, element.place.file).data if kept.strip() else {}
    if not isinstance(kept, dict):
        return element  # The check of the key reports it.
    for key, value in element.items():
        if value in (None, "") or not is_own(section, key) or skips(key):
            continue
        try:
            kept = check_attributes({**kept, key: value})
        except InvalidValue:
            continue  # It is reported like any other unknown attribute.
    if kept:
        element = element.without(ATTRIBUTES)
        element.put(ATTRIBUTES, mark(kept, element.place), element.place)
    return element


def is_nested(element: Mapping[str, Any], key: str) -> bool:
    """Check whether `nest_attributes` has kept an attribute of a vertex or an edge."""
    kept = element.get(ATTRIBUTES)
    if not isinstance(kept, dict) or key not in kept or is_setting(key):
        return False
    return bool(kept[key] == element[key])


def spread_attributes(section: str, keys: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keys of a node or a link as the attributes of a graph. Ambiguous ones stay nested."""
    spread = dict(keys)
    nested: dict[str, Any] = {}
    for key, value in spread.pop(ATTRIBUTES, {}).items():
        is_plain = is_own(section, key) and key not in STATE and value not in (None, "")
        (spread if is_plain else nested)[key] = value
    return {**spread, ATTRIBUTES: nested} if nested else spread


def nest_containers(section: str, attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Move the user's lists and mappings into `attributes`, or they would return from GraphML as text."""
    flat = dict(attributes)
    for key, value in attributes.items():
        if isinstance(value, dict | list | tuple) and is_own(section, key) and key not in STATE:
            flat[ATTRIBUTES] = {**flat.get(ATTRIBUTES, {}), key: flat.pop(key)}
    return flat
