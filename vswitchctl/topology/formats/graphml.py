"""Reads GraphML files and records the line number of each value.

Files that define XML entities are rejected.
"""

import re
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from vswitchctl.topology.formats.attributed_graph import AttributedGraph, Edge, Hyperedge, TextWithLine
from vswitchctl.topology.formats.expansion import defaults_error
from vswitchctl.topology.formats.graph_source import topology_data
from vswitchctl.topology.formats.own_attributes import typed
from vswitchctl.topology.formats.xml_events import XmlReader
from vswitchctl.topology.loading.marked_data import MarkedDict, Place, Source, shown

_LABELS: Final = frozenset(("NodeLabel", "EdgeLabel", "Label.Text"))
"""yEd and yFiles store node and edge labels in these elements (https://yed.yworks.com/support/manual)."""

_BOOLEANS: Final = {"true": True, "1": True, "false": False, "0": False}
"""The boolean literals of XML Schema (part 2, section 3.2.2.1). Python programs capitalize them."""


@dataclass(slots=True)
class _OpenElement:
    """A graph, node or edge element whose end tag has not been read yet.

    `label` is the text that a drawing program displays. `ends` lists the endpoints of a hyperedge. `box` is
    true for a node that contains a nested graph.
    """

    element: str
    attributes: MarkedDict
    xml: dict[str, str] = field(default_factory=dict)
    label: str = ""
    ends: list[tuple[str, str]] = field(default_factory=list)
    box: bool = False


class _KeyReference(NamedTuple):
    """The ID of a GraphML key, as a <key> element declares it or a <data> element uses it."""

    applies_to: str
    """The type of element that a <key> is for, such as 'node' or 'all'. It is 'data' for a <data> element."""
    identifier: str


class _Reader(XmlReader):
    """Builds a graph from GraphML elements (http://graphml.graphdrawing.org/specification.html)."""

    format = "GraphML"
    whole = "topologies"

    def __init__(self, source: Source) -> None:
        super().__init__(source)
        self.parser.buffer_text = True
        self.parser.CharacterDataHandler = self._text
        self.keys: dict[str, str] = {}
        """The name of the attribute that each key ID stands for."""
        self.booleans: set[str] = set()
        """The IDs of the keys whose type is boolean."""
        self.types: dict[str, str] = {}
        self.defaults: dict[_KeyReference, str] = {}
        self.open: list[_OpenElement] = []
        self.closed: dict[str, list[MarkedDict]] = {}
        """The attributes of all finished elements, by the type of the element."""
        self.graph: AttributedGraph | None = None
        self.latest_key: _KeyReference | None = None
        """The key of the latest <key> or <data> element, to which the next <default> or text belongs."""
        self.text_start_line = 0
        self.text: list[str] = []

    def start(self, element: str, xml: dict[str, str]) -> None:
        if self.elements == 1 and element != "graphml":
            self.stop(
                f"the file is not GraphML, because its root element is {shown(element)}",
                "use '<graphml>' as the root element",
            )
        if element == "key":
            self._start_key(xml)
        elif element == "graph":
            self._start_graph(xml)
        elif element in ("node", "edge", "hyperedge") and self.open:
            self.open.append(_OpenElement(element, MarkedDict(self.place), xml))
        elif element == "endpoint" and self.open:
            self.open[-1].ends.append((xml.get("node", ""), xml.get("port", "")))
        elif element in _LABELS:
            self.text = []
        elif element in ("data", "default"):
            self.text = []
            self.text_start_line = self.place.line
            if element == "data":
                self.latest_key = _KeyReference("data", xml.get("key", ""))

    def _start_key(self, xml: dict[str, str]) -> None:
        identifier = xml.get("id", "")
        if "attr.name" in xml:
            self.keys[identifier] = xml["attr.name"]
        self.types[identifier] = xml.get("attr.type", "")
        if xml.get("attr.type") == "boolean":
            self.booleans.add(identifier)
        self.latest_key = _KeyReference(xml.get("for", "all"), identifier)

    def _start_graph(self, xml: dict[str, str]) -> None:
        if self.graph is None:
            self.graph = AttributedGraph(MarkedDict(self.place))
            self.open.append(_OpenElement("graph", self.graph.attributes, xml))
        elif self.open and self.open[-1].element == "node":
            self.open[-1].box = True
            self.open.append(_OpenElement("graph", MarkedDict(self.place), xml))
        else:
            self.stop("the document has a second <graph> element", "put each graph in a separate file")
        self.graph.directed |= xml.get("edgedefault") == "directed"

    def _text(self, text: str) -> None:
        self.text.append(text)

    def end(self, element: str) -> None:
        if element == "default" and self.latest_key is not None:
            self.defaults[self.latest_key] = "".join(self.text)
        elif element == "data":
            self._end_data()
        elif element in _LABELS and self.open:
            self.open[-1].label = self.open[-1].label or "".join(self.text).strip()
        elif (
            element in ("node", "edge", "hyperedge", "graph")
            and self.open
            and self.open[-1].element == element
        ):
            self._close(self.open.pop())

    def _end_data(self) -> None:
        identifier = self.latest_key.identifier if self.latest_key else ""
        key = self.keys.get(identifier)
        if key is None or not self.open:
            return
        attributes = self.open[-1].attributes
        if key in attributes:
            first_line = attributes.places[key].line
            message = f"attribute {shown(key)} appears twice, first on line {first_line}"
            self.source.error(self.place.line, (), message, "remove one of the two attributes")
            return
        text = "".join(self.text)
        # Attach a line number to the attribute value only if its line breaks match the file's.
        # An escaped line break, such as '&#10;', would make error messages point to the wrong line.
        lines_match = self.text_start_line + text.count("\n") == self.place.line
        value = self._value(identifier, text)
        if lines_match and isinstance(value, str):
            value = TextWithLine(value, self.text_start_line)
        attributes.put(key, value, self.place)

    def _value(self, identifier: str, text: str) -> str | float:
        """Return an attribute value as the type that GraphML declares."""
        # GraphML has no quotes, so a decimal datapath ID must not get the warning about a quoted one.
        if self.keys.get(identifier) == "dpid" and re.fullmatch("[1-9][0-9]{0,15}", text.strip()):
            return int(text)
        if identifier in self.booleans:
            return _BOOLEANS.get(text.strip().lower(), text)
        return typed(self.keys.get(identifier, ""), text, self.types.get(identifier, ""))

    def _close(self, finished: _OpenElement) -> None:
        assert self.graph is not None  # noqa: S101 - an element is open only inside a graph
        attributes = finished.attributes
        if finished.label and "label" not in attributes:
            attributes.put("label", finished.label, attributes.place)
        has_kind = "kind" in attributes
        self.closed.setdefault(finished.element, []).append(attributes)
        if finished.element == "edge":
            source = finished.xml.get("source", "")
            target = finished.xml.get("target", "")
            ports = (finished.xml.get("sourceport", ""), finished.xml.get("targetport", ""))
            self.graph.edges.append(Edge(source, target, attributes, ports))
            # GraphML has no flag for a multigraph, but networkx writes an edge's key, such as 0, as its ID.
            self.graph.multigraph |= finished.xml.get("id") == "0"
        elif finished.element == "hyperedge":
            self.graph.hyperedges.append(Hyperedge(tuple(finished.ends), attributes))
        elif finished.element == "node" and finished.box and not has_kind:
            self.graph.boxes[finished.xml.get("id", "")] = attributes
        elif finished.element == "node":
            self._add_node(self.graph.vertices, finished.xml.get("id", ""), attributes)

    def apply_defaults(self) -> bool:
        """Fill in missing attributes with the default values that the GraphML file declares.

        If the result would be too large, report an error and return False.
        """
        # Each type of element has its default values, and the attribute mappings that receive them.
        uses = [(self._defaults_of(element), receivers) for element, receivers in self.closed.items()]
        error = defaults_error(*((defaults, len(receivers)) for defaults, receivers in uses))
        if error is not None:
            self.source.error(0, (), *error)
            return False
        for defaults, receivers in uses:
            for attributes in receivers:
                for key, value in defaults.items():
                    if key not in attributes:
                        attributes.put(key, value, attributes.place)
        return True

    def _defaults_of(self, element: str) -> dict[str, str | float]:
        defaults: dict[str, str | float] = {}
        for (applies_to, identifier), text in self.defaults.items():
            if identifier in self.keys and applies_to in (element, "all"):
                defaults.setdefault(self.keys[identifier], self._value(identifier, text))
        return defaults

    def _add_node(self, vertices: MarkedDict, identifier: str, attributes: MarkedDict) -> None:
        place = attributes.place
        if identifier in vertices:
            places = vertices.places[identifier], place
            self.source.twice(f"node {shown(identifier)}", places, ("nodes", identifier))
        else:
            vertices.put(identifier, attributes, place)


def parse_graphml(content: str | bytes, source: Source) -> AttributedGraph | None:
    """Parse GraphML into a graph. On failure, report an error and return None."""
    reader = _Reader(source)
    if not reader.read(content) or not reader.apply_defaults():
        return None
    if reader.graph is None:
        source.error(
            0, (), "the document has no <graph> element", "add one '<graph>' element to the document"
        )
    return reader.graph


def read_graphml(content: str | bytes, file: str) -> Source:
    """Parse GraphML into topology data with line numbers.

    The result's `data` is None if the document cannot be read.
    """
    source = Source(Place(file))
    graph = parse_graphml(content, source)
    source.data = None if graph is None else topology_data(graph, source)
    return source
