"""A graph with attributes, as it is read from networkx, GraphML or node-link JSON."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.topology.loading.marked_data import (
    MarkedDict,
    Place,
)


class Written(str):
    """A text with the same line breaks as in the file. line: the one where it begins."""

    __slots__ = ("line",)

    def __new__(cls, text: str, line: int) -> Written:
        self = super().__new__(cls, text)
        self.line = line
        return self

    line: int


class Edge(NamedTuple):
    """ports: of GraphML, '' where the edge names none."""

    source: str
    target: str
    attributes: MarkedDict
    ports: tuple[str, str] = ("", "")


class Hyperedge(NamedTuple):
    """ends: the id of each vertex, with the port there."""

    ends: tuple[tuple[str, str], ...]
    attributes: MarkedDict


@dataclass(slots=True)
class AttributedGraph:
    """A graph as read: its own attributes, those of each vertex by id, and those of each edge.

    boxes: vertices that a drawing puts around others, without attributes of a topology.
    """

    attributes: MarkedDict
    vertices: MarkedDict = field(default_factory=lambda: MarkedDict(Place("graph")))
    edges: list[Edge] = field(default_factory=list)
    hyperedges: list[Hyperedge] = field(default_factory=list)
    boxes: dict[str, MarkedDict] = field(default_factory=dict)
    directed: bool = False
