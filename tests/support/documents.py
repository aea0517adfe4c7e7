"""What the documents show, for tests that run it as it stands: found by what it is, on whichever page."""

import re
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from tests.support.paths import ROOT


def pages(folder: str) -> tuple[str, ...]:
    """Return the paths of the pages in a folder of docs/."""
    return tuple(sorted(f"docs/{folder}/{path.name}" for path in (ROOT / "docs" / folder).glob("*.md")))


MANUAL_PARTS = ("planning", "tutorials", "how-to", "concepts", "reference")
MANUAL = tuple(page for part in MANUAL_PARTS for page in pages(part))
GUIDE = ("README.md", "docs/README.md", *MANUAL)
"""The pages for users. docs/README.md is the index of the manual."""
DESIGN = pages("design")
"""The pages for developers. docs/design/README.md is their index."""
DOCUMENTS = (
    *GUIDE,
    *DESIGN,
    "CHANGELOG.md",
    "SECURITY.md",
    "CONTRIBUTING.md",
    "vswitchctl/pipeline/PIPELINE.md",
)


class Line(NamedTuple):
    """Of a document: numbers count from 1."""

    document: str
    number: int
    text: str


class Block(NamedTuple):
    """What stands between two lines of ```."""

    document: str
    language: str
    lines: tuple[Line, ...]

    @property
    def text(self) -> str:
        return "".join(f"{line.text}\n" for line in self.lines)


class Heading(NamedTuple):
    place: Line
    level: int
    title: str


def _parts(document: str) -> Iterator[Line | Block]:
    """Yield the lines of prose and the code blocks. A block inside a list item loses its indentation."""
    language: str | None = None
    indentation = ""
    inside: list[Line] = []
    for number, text in enumerate((ROOT / document).read_text().splitlines(), 1):
        fence = re.fullmatch(r"( *)```(.*)", text)
        if fence is None:
            if language is None:
                yield Line(document, number, text)
            else:
                inside.append(Line(document, number, text.removeprefix(indentation)))
        elif language is None:
            indentation, language, inside = fence[1], fence[2].strip(), []
        else:
            yield Block(document, language, tuple(inside))
            language = None
    assert language is None, f"{document}: a block has no end"


def prose(document: str) -> list[Line]:
    return [part for part in _parts(document) if isinstance(part, Line)]


def blocks(language: str, *documents: str) -> list[Block]:
    """Of these documents, else of the whole guide."""
    parts = [part for document in documents or GUIDE for part in _parts(document)]
    return [part for part in parts if isinstance(part, Block) and part.language == language]


def block(language: str, start: str) -> str:
    """The text of the one block of the guide that begins like this."""
    (found,) = [one.text for one in blocks(language) if one.text.startswith(start)]
    return found


def topology(name: str) -> str:
    """The topology file that the guide shows under this name."""
    return block("yaml", f"name: {name}\n")


def commands(*documents: str) -> list[Line]:
    """What there is to type, with the remarks behind it."""
    return [line for one in blocks("sh", *documents) for line in one.lines if line.text.strip()]


def remarks(command: str) -> list[str]:
    """What stands behind this command after a `#`, wherever it is to be typed: what it prints."""
    found = (re.fullmatch(rf"{re.escape(command)} +# (.*)", line.text) for line in commands())
    return [remark[1] for remark in found if remark]


def headings(document: str) -> list[Heading]:
    found = ((line, re.fullmatch(r"(#{1,6}) +(.+?)", line.text)) for line in prose(document))
    return [Heading(line, len(match[1]), match[2]) for line, match in found if match]


def section(title: str) -> list[str]:
    """The commands to type under the one heading of the guide with this title, block by block."""
    ((head, below),) = [
        (heading, [one.place.number for one in found[number:] if one.level <= heading.level])
        for found in map(headings, GUIDE)
        for number, heading in enumerate(found, 1)
        if heading.title == title
    ]
    inside = range(head.place.number, min(below, default=sys.maxsize))
    return [one.text for one in blocks("sh", head.place.document) if one.lines[0].number in inside]


def anchors(titles: Iterable[str]) -> list[str]:
    """Where links to these headings of one document lead, as GitHub makes them."""
    times: Counter[str] = Counter()
    found = []
    for title in titles:
        shown = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", title)
        name = re.sub(r"[^\w\- ]", "", shown.lower()).replace(" ", "-")
        found.append(f"{name}-{times[name]}" if times[name] else name)
        times[name] += 1
    return found
