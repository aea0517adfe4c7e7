"""Recognize files of other programs that look like a topology.

YAML of containerlab and netlab, JSON of GNS3 and MiniEdit.
"""

from __future__ import annotations

from typing import Any, Final, Literal

from vswitchctl.topology.formats.foreign_attributes import or_import
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Source

_NETLAB: Final = frozenset(("defaults", "provider", "module", "plugin", "addressing", "vlans", "vrfs", "bgp"))
"""Keys of netlab; nearly all of its files have some (https://netlab.tools/topology-reference/)."""

_OURS: Final = frozenset(("description", "hosts", "tenants", "networks", "qos", "acls", "routers", "expect"))


_GNS3: Final = frozenset(("project_id", "revision", "topology"))
"""Keys that each file of GNS3 has (gns3server/schemas/topology.py)."""

_MINIEDIT: Final = frozenset(("controllers", "hosts", "links", "switches"))
"""Keys that each file of MiniEdit has (saveTopology in Mininet's examples/miniedit.py)."""

Program = Literal["containerlab", "netlab", "GNS3", "MiniEdit"]

IMPORTED: Final[tuple[Program, ...]] = ("containerlab", "netlab")
"""Programs with files that `import graph` reads."""


def program_of(data: Any) -> Program | None:
    """The program that a document is written for, if it is one of these."""
    if not isinstance(data, MarkedDict):
        return None
    if data.keys() >= _GNS3:
        return "GNS3"
    if data.keys() >= _MINIEDIT:
        return "MiniEdit"
    lab = data.get("topology")
    if isinstance(lab, MarkedDict) and isinstance(lab.get("nodes"), MarkedDict):
        return "containerlab"
    nodes, links = data.get("nodes"), data.get("links")
    settings = _parts(nodes)
    ours = not _OURS.isdisjoint(data) or _have(settings, "kind") or _have(links, "ends")
    if ours or _have(links, "source") or not any(key in data for key in ("nodes", "links", "groups")):
        return None
    keys = {key.partition(".")[0] for key in data}
    names = {str(name) for name in (nodes if isinstance(nodes, MarkedDict) else map(_name, settings))}
    joined = isinstance(links, MarkedDict) or any(_joins(link, names) for link in _parts(links))
    return "netlab" if keys & _NETLAB or joined or any(isinstance(node, str) for node in settings) else None


def _parts(section: Any) -> list[Any]:
    """Its items or values; none where it is neither a list nor a mapping."""
    if isinstance(section, MarkedDict):
        return list(section.values())
    return section if isinstance(section, list) else []


def _have(parts: Any, key: str) -> bool:
    return isinstance(parts, list) and any(isinstance(part, MarkedDict) and key in part for part in parts)


def _name(node: Any) -> Any:
    return node.get("name") if isinstance(node, MarkedDict) else node


def _joins(link: Any, names: set[str]) -> bool:
    """Whether a link has one of netlab's forms: 'r1-r2', [r1, r2], {r1: , r2: }, or with interfaces."""
    if isinstance(link, MarkedDict):
        return "interfaces" in link or any(name in names for name in link)
    return isinstance(link, str | MarkedList)


def is_lab_file(source: Source) -> bool:
    """Whether a document is of such a program; one finding reports it, instead of all others."""
    program = program_of(source.data)
    if program is None:
        return False
    message = f"the file was written for the program {program}, and is not a vswitchctl topology"
    source.findings.clear()
    remedy = "rewrite the file as a vswitchctl topology"
    source.error(0, (), message, or_import(remedy, source.place) if program in IMPORTED else remedy)
    return True
