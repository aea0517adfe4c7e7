"""Imports graphs from other programs as topologies.

The `reading` module detects the file format. Each format has a reader that produces an `AttributedGraph`, and
the `conversion` module turns that graph into a topology. The readers mark hosts with the attribute `kind`,
store interface names as ports, and store links between many nodes as hyperedges.
"""

from __future__ import annotations

from vswitchctl.topology.formats.graph_import.conversion import Imported, import_graph

__all__ = ["Imported", "import_graph"]
