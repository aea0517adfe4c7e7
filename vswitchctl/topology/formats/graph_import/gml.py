"""Reads GML (Graph Modelling Language) files with the parser of networkx."""

import re
from collections.abc import Mapping
from typing import Any

import networkx as nx

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.loading.marked_data import MarkedDict, Source, mark, shown


def read_gml(text: str, source: Source) -> AttributedGraph | None:
    """Parse GML text into a graph. If the text is invalid, report an error and return None."""
    # Insert a 'multigraph' declaration, because networkx otherwise rejects parallel edges.
    # Few programs write the 'multigraph' declaration themselves.
    multigraph_text = re.sub(r"\bgraph\s*\[", r"\g<0> multigraph 1 ", text, count=1)
    try:
        graph = nx.parse_gml(multigraph_text.splitlines(), label=None)
        return _to_attributed_graph(graph, source)
    except (nx.NetworkXError, ValueError) as error:
        source.error(
            0,
            (),
            f"the file is not valid GML: {shown(str(error), quoted=False)}",
            "export the graph again, as GraphML",
        )
    except RecursionError:
        source.error(
            0,
            (),
            "the file is not valid GML: the data is nested too deeply",
            "export the graph again, as GraphML",
        )
    return None


def _to_attributed_graph(graph: nx.Graph, source: Source) -> AttributedGraph:
    converted = AttributedGraph(_marked(graph.graph, source), directed=graph.is_directed())
    for vertex, data in graph.nodes(data=True):
        attributes = _marked(data, source)
        if data.get("isGroup") == 1:  # yEd marks its group boxes with the attribute 'isGroup'.
            converted.boxes[str(vertex)] = attributes
        else:
            converted.vertices.put(str(vertex), attributes, source.place)
    converted.edges = [Edge(str(a), str(b), _marked(data, source)) for a, b, data in graph.edges(data=True)]
    return converted


def _marked(data: Mapping[str, Any], source: Source) -> MarkedDict:
    marked: MarkedDict = mark(data, source.place)
    return marked
