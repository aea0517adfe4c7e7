"""Reads GEXF, the graph format of Gephi (https://gexf.net/schema.html).

Files that define XML entities are rejected.
"""

from __future__ import annotations

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.xml_events import XmlReader
from vswitchctl.topology.loading.marked_data import MarkedDict, Source


class _Reader(XmlReader):
    format = "GEXF"

    def __init__(self, source: Source) -> None:
        super().__init__(source)
        self.graph = AttributedGraph(MarkedDict(source.place))
        self.titles: dict[tuple[str, str], str] = {}
        self.table = ""
        self.open: list[MarkedDict] = []

    def start(self, element: str, xml: dict[str, str]) -> None:
        if element == "graph":
            self.graph.directed = xml.get("defaultedgetype") == "directed"
        elif element == "attributes":
            self.table = xml.get("class", "")
        elif element == "attribute":
            self.titles[self.table, xml.get("id", "")] = xml.get("title", "")
        elif element in ("node", "edge"):
            self.open.append(self._part(element, xml))
        elif element == "attvalue" and self.open:
            self._value(xml)

    def _part(self, element: str, xml: dict[str, str]) -> MarkedDict:
        attributes = MarkedDict(self.place)
        for key in ("label", "weight"):
            if key in xml:
                attributes.put(key, xml[key], self.place)
        if element == "node":
            self.table = "node"
            self.graph.vertices.put(xml.get("id", ""), attributes, self.place)
        else:
            self.table = "edge"
            self.graph.edges.append(Edge(xml.get("source", ""), xml.get("target", ""), attributes))
        return attributes

    def _value(self, xml: dict[str, str]) -> None:
        identifier = xml.get("for", xml.get("id", ""))
        title = self.titles.get((self.table, identifier)) or identifier
        if title not in self.open[-1]:
            self.open[-1].put(title, xml.get("value", ""), self.place)

    def end(self, element: str) -> None:
        if element in ("node", "edge"):
            self.open.pop()


def read_gexf(text: str, source: Source) -> AttributedGraph | None:
    """Parse GEXF text into a graph. If the text is invalid, report an error and return None."""
    reader = _Reader(source)
    return reader.graph if reader.read(text) else None
