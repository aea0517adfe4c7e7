"""Load, check, build, convert and draw topologies. docs/reference/topology.md describes the file format."""

from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.builder import TopologyBuilder
from vswitchctl.topology.document import Document, Finding
from vswitchctl.topology.formats.networkx_io import (
    dump_graphml,
    dump_json,
    dump_node_link,
    dump_yaml,
    from_networkx,
    load_networkx,
    to_networkx,
)
from vswitchctl.topology.load import load, load_text
from vswitchctl.topology.validate import validate

__all__ = [
    "Document",
    "Finding",
    "Topology",
    "TopologyBuilder",
    "dump_graphml",
    "dump_json",
    "dump_node_link",
    "dump_yaml",
    "from_networkx",
    "load",
    "load_networkx",
    "load_text",
    "to_networkx",
    "validate",
]
