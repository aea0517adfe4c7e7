"""Defines the graph structure that the readers for networkx, GraphML and node-link JSON produce."""

from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.topology.loading.marked_data import (
    MarkedDict,
    Place,
)


class TextWithLine(str):
    """A string that remembers the line number at which it starts in a file, for error messages.

    The string must have the same line breaks as the file.
    """

    __slots__ = ("line",)

    def __new__(cls, text: str, line: int) -> TextWithLine:
        self = super().__new__(cls, text)
        self.line = line
        return self

    line: int


class Edge(NamedTuple):
    """An edge between two vertices.

    `ports` holds the GraphML port names at the source and the target. A missing port name is ''.
    """

    source: str
    target: str
    attributes: MarkedDict
    ports: tuple[str, str] = ("", "")


class Hyperedge(NamedTuple):
    """An edge that joins any number of vertices. `ends` holds the ID and the port of each vertex."""

    ends: tuple[tuple[str, str], ...]
    attributes: MarkedDict


@dataclass(slots=True)
class AttributedGraph:
    """A parsed graph, with the attributes of the graph itself, of each vertex and of each edge.

    `vertices` is indexed by vertex ID. `boxes` holds the frames that visually group vertices in a drawing.
    These frames do not become nodes of the topology. In a `multigraph`, repeated edges are parallel links.
    """

    attributes: MarkedDict
    vertices: MarkedDict = field(default_factory=lambda: MarkedDict(Place("graph")))
    edges: list[Edge] = field(default_factory=list)
    hyperedges: list[Hyperedge] = field(default_factory=list)
    boxes: dict[str, MarkedDict] = field(default_factory=dict)
    directed: bool = False
    multigraph: bool = False
