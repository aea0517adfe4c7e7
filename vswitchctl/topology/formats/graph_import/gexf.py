"""Reads GEXF, the graph format of Gephi (https://gexf.net/schema.html).

Files that define XML entities are rejected.
"""

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge
from vswitchctl.topology.formats.own_attributes import typed
from vswitchctl.topology.formats.xml_events import XmlReader
from vswitchctl.topology.loading.marked_data import MarkedDict, Source


class _Reader(XmlReader):
    format = "GEXF"

    def __init__(self, source: Source) -> None:
        super().__init__(source)
        self.graph = AttributedGraph(MarkedDict(source.place))
        # Maps ('node' or 'edge', attribute ID) to the name of the attribute.
        self.titles: dict[tuple[str, str], str] = {}
        self.types: dict[tuple[str, str], str] = {}
        self.element_class = ""
        self.open_elements: list[MarkedDict] = []

    def start(self, element: str, xml: dict[str, str]) -> None:
        if element == "graph":
            self.graph.directed = xml.get("defaultedgetype") == "directed"
        elif element == "attributes":
            self.element_class = xml.get("class", "")
        elif element == "attribute":
            self.titles[self.element_class, xml.get("id", "")] = xml.get("title", "")
            self.types[self.element_class, xml.get("id", "")] = xml.get("type", "")
        elif element in ("node", "edge"):
            self.open_elements.append(self._add_node_or_edge(element, xml))
        elif element == "attvalue" and self.open_elements:
            self._store_value(xml)

    def _add_node_or_edge(self, element: str, xml: dict[str, str]) -> MarkedDict:
        attributes = MarkedDict(self.place)
        for key in ("label", "weight"):
            if key in xml:
                attributes.put(key, xml[key], self.place)
        if element == "node":
            self.element_class = "node"
            self.graph.vertices.put(xml.get("id", ""), attributes, self.place)
        else:
            self.element_class = "edge"
            self.graph.edges.append(Edge(xml.get("source", ""), xml.get("target", ""), attributes))
        return attributes

    def _store_value(self, xml: dict[str, str]) -> None:
        identifier = xml.get("for", xml.get("id", ""))
        title = self.titles.get((self.element_class, identifier)) or identifier
        if title not in self.open_elements[-1]:
            declared_type = self.types.get((self.element_class, identifier), "")
            self.open_elements[-1].put(title, typed(title, xml.get("value", ""), declared_type), self.place)

    def end(self, element: str) -> None:
        if element in ("node", "edge"):
            self.open_elements.pop()


def read_gexf(content: bytes, source: Source) -> AttributedGraph | None:
    """Parse GEXF into a graph. If the document is invalid, report an error and return None."""
    reader = _Reader(source)
    return reader.graph if reader.read(content) else None
