"""Imports graphs from other programs as topologies.

The `reading` module detects the file format. A reader for that format produces an `AttributedGraph`, which
the `conversion` module turns into a topology. All readers follow these conventions:

- The node attribute `kind` identifies end hosts.
- Interface names are stored as the ports of an edge.
- A link between more than two nodes is stored as a hyperedge.
"""

from vswitchctl.topology.formats.graph_import.conversion import Imported, import_graph

__all__ = ["Imported", "import_graph"]
