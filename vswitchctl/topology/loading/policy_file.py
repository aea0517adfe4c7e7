"""Reads one ACL or group from a file.

The file may contain a whole topology or only that ACL or group.
"""

from collections.abc import Callable
from pathlib import Path as FilePath
from typing import Any, Final, Literal

from vswitchctl.errors import InvalidTopology
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.topology.document import Finding, sort_findings
from vswitchctl.topology.formats.input_files import place_of_file, read_file
from vswitchctl.topology.formats.json_source import read_json
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.loading.empty_selections import empty_selection_warnings
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Place, Source, Unreadable, decode
from vswitchctl.topology.loading.model_validation import check_shape

SUFFIXES: Final = (".yaml", ".yml", ".json")


def load_entry(
    path: FilePath,
    section: Literal["acls", "groups"],
    name: str,
    warn: Callable[[list[Finding]], object] = lambda _: None,
) -> PolicyChange:
    """Load the ACL or group `name` from a file. Raise InvalidTopology if it is malformed.

    The file may contain a whole topology or just that ACL or group. Checks that need the rest of the topology
    run later, in the daemon. `warn` receives the warnings about the definition.
    """
    source = read_source(path)
    data = _extract_entry(source.data, section, name)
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
        raise InvalidTopology(sort_findings(source.findings))
    topology_data = _wrap_in_topology(data, section, name, source.place)
    shape = check_shape(topology_data, source.place)
    if shape.topology is None or shape.findings:
        raise InvalidTopology(sort_findings(shape.findings))
    warn(empty_selection_warnings(topology_data, source.place))
    place = data.place if isinstance(data, MarkedDict | MarkedList) else source.place
    lines = tuple(rule_place.line for rule_place in data.places) if isinstance(data, MarkedList) else ()
    entry = getattr(shape.topology, section)[name]
    return PolicyChange(section, name, value=entry, source=str(place), lines=lines)


def read_source(path: FilePath) -> Source:
    """Parse a YAML or JSON file, and return its data together with any errors."""
    source = Source(place_of_file(path))
    try:
        raw, format = read_file(path, source, SUFFIXES)
        text = decode(raw, source)
    except Unreadable:
        return source
    read = read_json if format == "json" else read_yaml
    source = read(text, source.place.file)
    source.refuse_surrogates()
    return source


def _extract_entry(data: Any, section: str, name: str) -> Any:
    """Extract the ACL or group `name` from a parsed file.

    The file may contain a whole topology, or only that ACL or group.
    """
    if isinstance(data, MarkedDict) and section in data:
        entries = data[section]
        return entries.get(name) if isinstance(entries, MarkedDict) else None
    return data


def _wrap_in_topology(data: Any, section: str, name: str, place: Place) -> MarkedDict:
    """Wrap one ACL or group in a minimal topology, so that the model can validate it."""
    entries = MarkedDict(place)
    topology_data = MarkedDict(place)
    entries.put(name, data, place)
    topology_data.put("name", "entry", place)
    topology_data.put(section, entries, place)
    return topology_data
