"""Loads a topology from dicts and lists, using a separate mapping for the source line numbers."""

from collections.abc import Mapping
from typing import Any

from vswitchctl.model.entity_id import Section, entity_id, interface_id
from vswitchctl.model.identifiers import with_link_number
from vswitchctl.topology.document import Document
from vswitchctl.topology.loading.marked_data import (
    MarkedDict,
    MarkedList,
    Place,
    Source,
    mark,
    place_of_source,
)
from vswitchctl.topology.loading.model_validation import NAMED_SECTIONS
from vswitchctl.topology.validate import assemble


def load_data(data: Mapping[str, Any], sources: Mapping[str, str]) -> Document:
    """Load a topology from dicts and lists.

    Errors are returned in the document instead of raised. `sources` maps an identifier such as 'nodes/web1'
    to its 'file:line' location.
    """
    source = Source(place_of_source(sources.get("topology", "")))
    try:
        source.data = _attach_places(mark(data, source.place), sources)
    except ValueError as error:
        source.error(
            0,
            (),
            f"cannot read the document: {error}",
            "reduce the nesting, because a topology needs at most 7 levels",
        )
    return assemble(source)


def _attach_places(data: MarkedDict, sources: Mapping[str, str]) -> MarkedDict:
    """Label each node, link and other entry with its source file and line. Return the modified data."""
    for section in NAMED_SECTIONS:
        entries = data.get(section)
        if isinstance(entries, MarkedDict):
            for name in list(entries):
                _place_entry(entries, name, sources.get(entity_id(section, name)))
                if section == "nodes":
                    _place_interfaces(name, entries[name], sources)
    links = data.get("links")
    if isinstance(links, MarkedList):
        for number, link in enumerate(links):
            place = sources.get(Section.LINKS.id(_link_name(link)))
            if place is not None:
                links.places[number] = place_of_source(place)
                links[number] = mark(link, links.places[number])
    return data


def _place_interfaces(node: str, data: Any, sources: Mapping[str, str]) -> None:
    interfaces = data.get("interfaces") if isinstance(data, MarkedDict) else None
    if isinstance(interfaces, MarkedDict):
        for name in list(interfaces):
            _place_entry(interfaces, name, sources.get(interface_id(node, name)))


def _place_entry(entries: MarkedDict, name: str, source: str | None) -> None:
    if source is not None:
        place: Place = place_of_source(source)
        entries.put(name, mark(entries[name], place), place)


def _link_name(link: Any) -> str:
    ends = link.get("ends") if isinstance(link, MarkedDict) else None
    if not isinstance(ends, MarkedList):
        return ""
    return with_link_number("--".join(sorted(map(str, ends))), link.get("number", 1))
