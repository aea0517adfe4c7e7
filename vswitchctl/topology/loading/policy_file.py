"""Reads one ACL or group from a file: by itself, or from a topology file."""

from __future__ import annotations

from pathlib import Path as FilePath
from typing import Any, Final, Literal

from vswitchctl.errors import InvalidTopology
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.topology.document import in_order
from vswitchctl.topology.formats.json_source import read_json
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.load import place_of_file, read_text
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place, Source
from vswitchctl.topology.loading.model_validation import check_shape

SUFFIXES: Final = (".yaml", ".yml", ".json")


def load_entry(path: FilePath, section: Literal["acls", "groups"], name: str) -> PolicyChange:
    """The ACL (a list of rules) or group (a mapping) in a file, or the one of that name in a topology file.

    Raises InvalidTopology with every error in its shape. The daemon checks its meaning, for it has the rest
    of the topology.
    """
    source = read_source(path)
    data = _entry(source.data, section, name)
    if data is None and not source.findings:
        source.error(
            0,
            (section,),
            f"the file does not define '{name}'",
            (
                f"write the definition under the key '{section}'. Alternatively, use a file that contains "
                "only this definition"
            ),
        )
    if source.findings:
        raise InvalidTopology(in_order(source.findings))
    shape = check_shape(_around(data, section, name, source.place), source.place)
    if shape.topology is None or shape.findings:
        raise InvalidTopology(in_order(shape.findings))
    place = data.place if isinstance(data, MarkedDict | MarkedList) else source.place
    lines = tuple(one.line for one in data.places) if isinstance(data, MarkedList) else ()
    return PolicyChange(section, name, getattr(shape.topology, section)[name], str(place), lines)


def read_source(path: FilePath) -> Source:
    """The data of a YAML or JSON file, with findings where it cannot be read."""
    source = Source(place_of_file(path))
    read = read_text(path, source, SUFFIXES)
    if read is None:
        return source
    text, format = read
    return (read_json if format == "json" else read_yaml)(text, source.place.file)


def _entry(data: Any, section: str, name: str) -> Any:
    """The entry itself, or the one of that name where the file is a whole topology."""
    if isinstance(data, MarkedDict) and section in data:
        entries = data[section]
        return entries.get(name) if isinstance(entries, MarkedDict) else None
    return data


def _around(data: Any, section: str, name: str, place: Place) -> MarkedDict:
    """A topology that has only this entry."""
    entries, whole = MarkedDict(place), MarkedDict(place)
    entries.put(name, data, place)
    whole.put("name", "entry", place)
    whole.put(section, entries, place)
    return whole
