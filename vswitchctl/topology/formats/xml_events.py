"""Parses XML with expat, tracks line numbers, and rejects documents that could define XML entities."""

from __future__ import annotations

from typing import NoReturn
from xml.parsers import expat

from vswitchctl.topology.loading.marked_data import MAX_NODES, Place, Source, Unreadable, require_text


class XmlReader:
    """The base class of the XML readers. Subclasses handle tags in the methods `start` and `end`.

    Both methods receive the element name without its XML namespace. Two class attributes supply words for
    error messages:

    - `format` names the file format, such as 'GraphML'.
    - `whole` names what files of that format contain, such as 'graphs'.
    """

    format = "XML"
    whole = "graphs"

    def __init__(self, source: Source) -> None:
        self.source = source
        # Override the XML file's declared encoding, because the text is always passed to expat as UTF-8.
        self.parser = expat.ParserCreate("utf-8", namespace_separator=" ")
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = lambda name: self.end(_without_namespace(name))
        self.parser.StartDoctypeDeclHandler = self._reject_doctype
        self.elements = 0

    def start(self, element: str, xml: dict[str, str]) -> None:
        """Handle a start tag. `xml` holds the attributes of the tag."""

    def end(self, element: str) -> None:
        """Handle an end tag."""

    def read(self, text: str) -> bool:
        """Parse the XML text and return True. If parsing fails, report an error and return False."""
        try:
            require_text(text, self.source)
            self.parser.Parse(text.encode(), True)
            return True
        except Unreadable:
            return False
        except expat.ExpatError as error:
            message = f"the file is not valid XML: {expat.ErrorString(error.code)}"
            remedy = f"correct this line, or export the graph again in {self.format} format"
            self.source.error(error.lineno, (), message, remedy)
            return False

    @property
    def place(self) -> Place:
        return Place(self.source.place.file, self.parser.CurrentLineNumber)

    def stop(self, message: str, remedy: str) -> NoReturn:
        """Record an error at the current line, and stop parsing by raising Unreadable."""
        self.source.error(self.place.line, (), message, remedy)
        raise Unreadable

    def _reject_doctype(self, *_: object) -> None:
        self.stop(
            "the document has a DOCTYPE declaration, which is not allowed because it can define XML entities",
            "remove the '<!DOCTYPE ...>' declaration",
        )

    def _start(self, name: str, xml: dict[str, str]) -> None:
        self.elements += 1
        if self.elements > MAX_NODES:
            self.stop(
                f"the document has more than {MAX_NODES:,} XML elements, which is the limit",
                f"split the document into several smaller {self.whole}, each in its own file",
            )
        self.start(_without_namespace(name), xml)


def _without_namespace(name: str) -> str:
    """Return the local part of an element's name, which expat gives as 'NAMESPACE-URI NAME' or as 'NAME'."""
    return name.rpartition(" ")[2]
