"""Reads XML by expat's events: with line numbers, and without entities."""

from __future__ import annotations

from typing import NoReturn
from xml.parsers import expat

from vswitchctl.topology.loading.marked_data import MAX_NODES, Place, Source, Unreadable, require_text


class XmlReader:
    """Calls `start` and `end` for each element, by its name without the namespace.

    format: for messages. whole: what one document holds.
    """

    format = "XML"
    whole = "graphs"

    def __init__(self, source: Source) -> None:
        self.source = source
        # The text is decoded already, whatever encoding it declares.
        self.parser = expat.ParserCreate("utf-8", namespace_separator=" ")
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = lambda name: self.end(name.rpartition(" ")[2])
        self.parser.StartDoctypeDeclHandler = self._doctype
        self.elements = 0

    def start(self, element: str, xml: dict[str, str]) -> None:
        """Read a start tag. xml: its attributes."""

    def end(self, element: str) -> None:
        """Read an end tag."""

    def read(self, text: str) -> bool:
        """Whether the whole text could be read; a finding says why not."""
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
        """End the reading with a finding."""
        self.source.error(self.place.line, (), message, remedy)
        raise Unreadable

    def _doctype(self, *_: object) -> None:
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
        self.start(name.rpartition(" ")[2], xml)
