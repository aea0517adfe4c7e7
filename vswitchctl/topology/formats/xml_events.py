"""Parses XML with expat, tracks line numbers, and rejects documents that could define XML entities."""

from typing import Final, NoReturn
from xml.parsers import expat
from xml.parsers.expat import errors

from vswitchctl.topology.loading.marked_data import MAX_NODES, Place, Source, Unreadable, require_size

_SAVE_AS_UTF8: Final = "save the file as UTF-8, and declare that encoding in its first line"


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
        self.parser = expat.ParserCreate(namespace_separator=" ")
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = lambda name: self.end(_without_namespace(name))
        self.parser.StartDoctypeDeclHandler = self._reject_doctype
        self.elements = 0

    def start(self, element: str, xml: dict[str, str]) -> None:
        """Handle a start tag. `xml` holds the attributes of the tag."""

    def end(self, element: str) -> None:
        """Handle an end tag."""

    def read(self, content: str | bytes) -> bool:
        """Parse a document and return True. If parsing fails, report an error and return False."""
        try:
            require_size(content, self.source)
            self.parser.Parse(content, True)
            return True
        except Unreadable:
            return False
        except expat.ExpatError:
            self._report_error()
            return False
        except LookupError, ValueError:
            # pyexpat raises these for an encoding that it does not know, or that has multi-byte characters.
            if self.elements:
                raise
            self._report_error()
            return False

    def _report_error(self) -> None:
        reason = expat.ErrorString(self.parser.ErrorCode)
        remedy = f"correct this line, or export the graph again in {self.format} format"
        if reason in (errors.XML_ERROR_UNKNOWN_ENCODING, errors.XML_ERROR_INCORRECT_ENCODING):
            remedy = _SAVE_AS_UTF8
        elif reason == errors.XML_ERROR_INVALID_TOKEN:
            remedy = f"correct this line. If it looks right, its encoding is wrong, so {_SAVE_AS_UTF8}"
        self.source.error(self.parser.ErrorLineNumber, (), f"the file is not valid XML: {reason}", remedy)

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
