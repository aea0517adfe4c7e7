"""Split the sections `nodes` and `links` of a YAML file into blocks of text, without parsing the file.

A block normally contains one node or one link. Blocks are detected only by their indentation, so the caller
must verify the result.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList

_FIRST_CHARACTERS: Final = {"nodes": r"[\w\"']", "links": r"-\s"}
_NEXT_SECTION: Final = re.compile(r"\n(?:[^\s#-]|-\S)")


class Block(NamedTuple):
    """The YAML text of one node or link, up to the line on which the next node or link starts."""

    section: str
    text: str
    offset: int
    line: int
    next_line: int


def split_entries(text: str) -> list[Block]:
    """Return the blocks of all nodes and links, in the order of the file."""
    sections = sorted(_FIRST_CHARACTERS, key=lambda section: text.find(f"\n{section}:"))
    return [block for section in sections for block in _split_section(text, section)]


def _split_section(text: str, section: str) -> list[Block]:
    pattern = re.compile(rf"\n{section}:(?:[ \r]*(?:#.*)?\n)+( *){_FIRST_CHARACTERS[section]}")
    header = pattern.match(text, max(0, text.find(f"\n{section}:")))
    if header is None:
        return []
    offset = header.start(1)
    following = _NEXT_SECTION.search(text, offset - 1)
    body = text[offset : following.start() if following else len(text)]
    blocks, line = [], text.count("\n", 0, offset) + 1
    for entry in re.split(rf"\n(?= {{0,{len(header[1])}}}[^\s#])", body) if body else ():
        next_line = line + entry.count("\n") + 1
        blocks.append(Block(section, entry, offset, line, next_line))
        offset, line = offset + len(entry) + 1, next_line
    return blocks


def read_without_blocks(text: str, file: str, omitted: Iterable[Block]) -> MarkedDict | None:
    """Parse a YAML file without the nodes and links in `omitted`, preserving the original line numbers.

    Consecutive omitted blocks are replaced with one placeholder. Return None if the remaining text has errors
    or warnings. Also return None if a placeholder is not parsed as a node or link, for example because it is
    inside a quoted string.
    """
    pieces, offset, last_indent = list[str](), 0, -1
    placeholders: dict[str, set[int]] = {"nodes": set(), "links": set()}
    for block in omitted:
        indent = len(block.text) - len(block.text.lstrip(" "))
        if block.offset != offset or indent != last_indent:
            # The placeholder is a block scalar, which YAML does not allow inside brackets or braces.
            entry = "- |" if block.section == "links" else f"~{block.line}: |"
            pieces += text[offset : block.offset], " " * indent, entry
            placeholders[block.section].add(block.line)
        pieces.append("\n" * (block.next_line - block.line))
        offset, last_indent = block.offset + len(block.text) + 1, indent
    source = read_yaml("".join((*pieces, text[offset:])), file)
    data = source.data
    if source.findings or not isinstance(data, MarkedDict) or not isinstance(data.get("nodes"), MarkedDict):
        return None
    for line in placeholders["nodes"]:
        if data["nodes"].pop(f"~{line}", None) != "" or data["nodes"].places[f"~{line}"].line != line:
            return None
    if isinstance(links := data.get("links"), MarkedList):
        data["links"] = MarkedList(links.place)
        for link, place in zip(links, links.places, strict=True):
            if link == "" and place.line in placeholders["links"]:
                placeholders["links"].remove(place.line)
            else:
                data["links"].put(link, place)
    return None if placeholders["links"] else data
