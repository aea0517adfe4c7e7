"""Attributes that other programs write into a graph: ignored, or reported once per cause, with a remedy."""

from __future__ import annotations

import re
import shlex
from pathlib import PurePath
from typing import Final

from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.topology import Link
from vswitchctl.topology.formats.naming import as_name
from vswitchctl.topology.loading.marked_data import Place, Source, shown
from vswitchctl.topology.loading.unknown_keys import short_keys
from vswitchctl.topology.nearest import nearest

DRAWING: Final = frozenset(
    (
        "label",
        "labels",
        "x",
        "y",
        "z",
        "r",
        "g",
        "b",
        "color",
        "size",
        "shape",
        "width",
        "height",
        "weight",
        "url",
        "pos",
    )
)
"""Attributes that drawing programs add, without meaning for the network."""

_COLUMNS: Final = re.compile(
    r"index|group|value|[vf][xy]"  # D3's force layout
    r"|edge ?(label|id)|interval|timeset"  # Gephi: ExporterGraphML.java, and its statistics
    r"|(weighted )?(in-|out-)?degree|.*centrality|.*eccentricity|authority|hub|pageranks?"
    r"|(modularity|inferred) class|(component|strongly-connected) id|clustering.*|(number of )?triangles"
    r"|(node|edge|port)(labels|geometry|style|viewstate|locationparameter)|shareddata",  # yFiles
    re.IGNORECASE,
)
"""Further ones, of single programs."""

SECTIONS: Final = (
    "name",
    "description",
    "hosts",
    "tenants",
    "networks",
    "qos",
    "groups",
    "acls",
    "routers",
    "expect",
)
"""Keys of a topology that are attributes of the graph."""

ORDER: Final = "order"
"""Edge attribute: the link's index in the list of links, which a graph does not keep."""

SHORT: Final = ("network", "ip", "mac", "mtu")
"""Keys of a namespace's only interface, in a drawing."""

_KEYS: Final = {
    "": frozenset(SECTIONS),
    "nodes": frozenset(
        (
            "name",
            "interface",
            *SHORT,
            *(key for node in NODE_KINDS.values() for key in (*node.model_fields, *short_keys(node))),
        )
    ),
    "links": frozenset((ORDER, "interface", *Link.model_fields)),
}
"""Attributes of the graph, its nodes and its links that belong to a topology."""


def is_known(section: str, key: str) -> bool:
    """Whether any node, link or graph can have the attribute; the model checks which one."""
    return key in _KEYS[section]


_SLIP: Final = 0.8
"""Minimum similarity of a misspelt key: 'tennant' has it, 'Access' and 'acls' have not."""

_LISTED: Final = 6
"""Maximum number of attributes that a message names."""


def is_column(key: str) -> bool:
    """Whether an attribute is one that a single drawing program adds."""
    return _COLUMNS.fullmatch(key) is not None


def or_import(remedy: str, place: Place) -> str:
    """A remedy by hand, and the import command where that can read the file."""
    path = PurePath(place.file)
    if path.suffix.lower() in (".graphml", ".gml", ".gexf", ".json", ".yaml", ".yml"):
        stem = as_name(path.stem) or "topology"
        made = f"{stem}.yaml" if path.name != f"{stem}.yaml" else f"{stem}-imported.yaml"
        return (
            f"{remedy}. Alternatively, convert the file with this command: vswitchctl import graph "
            f"{shlex.quote(place.file)} --output {made}"
        )
    return remedy


class UnknownAttributes:
    """Collects attributes that no topology has, and reports them once for each cause."""

    def __init__(self) -> None:
        self._places: dict[tuple[str, str], list[Place]] = {}

    def add(self, section: str, key: str, place: Place) -> None:
        """section: 'nodes', 'links', or '' for the graph itself."""
        self._places.setdefault((section, key), []).append(place)

    def report(self, source: Source) -> None:
        """Report an error for each misspelt key, and one for all other attributes together."""
        foreign: dict[str, Place] = {}
        for (section, key), places in self._places.items():
            meant = nearest(key, sorted(_KEYS[section]), _SLIP)
            if meant is None:
                foreign.setdefault(key, places[0])
                continue
            often = f" in {len(places)} {section}" if len(places) > 1 else ""
            path = (section, key) if section else (key,)
            source.error(places[0].line, path, f"unknown key {shown(key)}{often}", f"did you mean '{meant}'?")
        if foreign:
            named = ", ".join(shown(key) for key in list(foreign)[:_LISTED])
            if len(foreign) > _LISTED:
                named += f" and {len(foreign) - _LISTED} more"
            line = min(place.line for place in foreign.values())
            message = f"these attributes are not valid in a topology: {named}"
            source.error(line, (), message, or_import("remove these attributes", source.place))
