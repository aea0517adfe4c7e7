"""Recognizes files from other network lab programs that could be mistaken for a topology.

The recognized formats are containerlab and netlab (YAML), GNS3 and MiniEdit (JSON), and Mininet (Python).
"""

import re
from pathlib import PurePath
from typing import Any, Final, Literal

from vswitchctl.shell_words import shell_command
from vswitchctl.topology.formats.foreign_attributes import add_import_hint
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Source

_NETLAB_KEYS: Final = frozenset(
    ("defaults", "provider", "module", "plugin", "addressing", "vlans", "vrfs", "bgp")
)
"""Nearly every netlab file has at least one of these keys (https://netlab.tools/topology-reference/)."""

_TOPOLOGY_KEYS: Final = frozenset(
    ("description", "hosts", "tenants", "networks", "qos", "acls", "routers", "expect")
)


_GNS3_KEYS: Final = frozenset(("project_id", "revision", "topology"))
"""Every GNS3 file has these keys (see gns3server/schemas/topology.py)."""

_MINIEDIT_KEYS: Final = frozenset(("controllers", "hosts", "links", "switches"))
"""Every MiniEdit file has these keys (see saveTopology in Mininet's examples/miniedit.py)."""

_MININET_IMPORT: Final = re.compile(rb"^(?:\xef\xbb\xbf)?[ \t]*(?:from|import)[ \t]+mininet\b", re.MULTILINE)

Program = Literal["containerlab", "netlab", "GNS3", "MiniEdit"]

IMPORTABLE_PROGRAMS: Final[tuple[Program, ...]] = ("containerlab", "netlab")
"""The command `vswitchctl import graph` can read the files of these programs."""


def detect_lab_program(data: Any) -> Program | None:
    """Return the name of the lab program that the document was written for, or None if no program matches."""
    if not isinstance(data, MarkedDict):
        return None
    if data.keys() >= _GNS3_KEYS:
        return "GNS3"
    if data.keys() >= _MINIEDIT_KEYS:
        return "MiniEdit"
    lab = data.get("topology")
    if isinstance(lab, MarkedDict) and isinstance(lab.get("nodes"), MarkedDict):
        return "containerlab"
    return "netlab" if _is_netlab_file(data) else None


def _is_netlab_file(data: MarkedDict) -> bool:
    """Check for netlab's syntax, which uses the keys `nodes`, `links` and `groups` as a topology does."""
    nodes = data.get("nodes")
    links = data.get("links")
    node_entries = _section_values(nodes)
    is_topology = (
        not _TOPOLOGY_KEYS.isdisjoint(data)
        or _any_has_key(node_entries, "kind")
        or _any_has_key(links, "ends")
    )
    is_node_link_graph = _any_has_key(links, "source")
    has_lab_section = any(key in data for key in ("nodes", "links", "groups"))
    if is_topology or is_node_link_graph or not has_lab_section:
        return False
    # netlab allows dotted keys, such as 'defaults.device'.
    has_netlab_key = any(key.partition(".")[0] in _NETLAB_KEYS for key in data)
    if isinstance(nodes, MarkedDict):
        names = {str(name) for name in nodes}
    else:
        names = {str(_name(node)) for node in node_entries}
    has_netlab_links = isinstance(links, MarkedDict) or any(
        _is_netlab_link(link, names) for link in _section_values(links)
    )
    has_bare_node_names = any(isinstance(node, str) for node in node_entries)
    return has_netlab_key or has_netlab_links or has_bare_node_names


def _section_values(section: Any) -> list[Any]:
    """Return the items of a list or the values of a mapping. Return an empty list for any other type."""
    if isinstance(section, MarkedDict):
        return list(section.values())
    return section if isinstance(section, list) else []


def _any_has_key(parts: Any, key: str) -> bool:
    return isinstance(parts, list) and any(isinstance(part, MarkedDict) and key in part for part in parts)


def _name(node: Any) -> Any:
    return node.get("name") if isinstance(node, MarkedDict) else node


def _is_netlab_link(link: Any, names: set[str]) -> bool:
    """Check whether a link is written in netlab's syntax.

    netlab accepts 'r1-r2', [r1, r2], {r1: , r2: } and a mapping with the key 'interfaces'.
    """
    if isinstance(link, MarkedDict):
        return "interfaces" in link or any(name in names for name in link)
    return isinstance(link, str | MarkedList)


def is_mininet_script(content: bytes, source: Source) -> bool:
    """Check whether a file imports Mininet. If so, report an error that names the right command."""
    if b"mininet" not in content or not _MININET_IMPORT.search(content):
        return False
    command = shell_command("vswitchctl import mininet", PurePath(source.place.file), output="lab.yaml")
    remedy = f"convert it with: {command}"
    source.error(0, (), "the file is a Mininet script", remedy)
    return True


def is_lab_file(source: Source) -> bool:
    """Check whether the document was written for a network lab program such as containerlab.

    If so, replace all of the document's errors with a single error that names the program.
    """
    program = detect_lab_program(source.data)
    if program is None:
        return False
    message = f"the file was written for the program {program}, and is not a vswitchctl topology"
    source.findings.clear()
    remedy = "rewrite the file as a vswitchctl topology"
    if program in IMPORTABLE_PROGRAMS:
        remedy = add_import_hint(remedy, source.place)
    source.error(0, (), message, remedy)
    return True
