"""Put the commas, line breaks and comments between the entries of a changed flow collection."""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from vswitchctl.topology.editing.yaml_layout import COMMENT, Layout, Node

_UP_TO_COMMA: Final = re.compile(r"(?P<before>(?:\s|#.*)*+),")
_REMARK: Final = re.compile(r"[ \t]*#.*")


class _Gap(NamedTuple):
    """The text between two entries, or between an entry and a bracket."""

    text: str
    has_comma: bool
    remark: str
    """The comment on the line of the previous entry."""
    lead: str
    """The spaces and the comment lines before the next entry."""


def join_entries(
    layout: Layout, node: Node, entries: Sequence[tuple[int | None, str]]
) -> tuple[str, list[str]]:
    """Return the text of a flow collection with new entries, and the comments that have no place in it.

    Each entry is given as its former index, which is None for a new entry, and its text.
    """
    text = layout.text
    count = len(node.entries)
    # Gap number i precedes entry number i, and the last gap precedes the closing bracket.
    gap_starts = [node.inside, *(entry.end for entry in node.entries)]
    gap_ends = [*(entry.start for entry in node.entries), node.end - 1]
    gaps = [_read_gap(text[start:end]) for start, end in zip(gap_starts, gap_ends, strict=True)]
    opening_bracket = text[node.start : node.inside]
    closing_bracket = text[node.end - 1]
    if not count or not entries:
        body = ", ".join(entry for _, entry in entries)
        comments = COMMENT.findall("\n".join(gap.text for gap in gaps))
        return opening_bracket + body + closing_bracket, comments
    usual_lead = _usual_lead(layout, node)
    # Each entry owns the remark after it and the lead before it. Both are removed here once written.
    remarks = {index: gaps[index + 1].remark for index in range(count)}
    leads = {index: gaps[index].lead for index in range(1, count + 1)}
    parts = [opening_bracket, gaps[0].text]
    # The closing bracket counts as one more entry, which has no text and follows the last former entry.
    bracket_index = count
    for (index, entry), (next_index, _) in pairwise([*entries, (bracket_index, "")]):
        if index is not None and next_index == index + 1:
            # These two entries were neighbours before, so the text between them stays.
            del remarks[index], leads[index + 1]
            parts += (entry, gaps[index + 1].text)
            continue
        lead = usual_lead if next_index is None else leads.pop(next_index, usual_lead)
        # A remark runs to the end of its line, so it fits only before a line break.
        remark = remarks.pop(index) if index is not None and lead.startswith("\n") else ""
        is_last = next_index == bracket_index
        comma = "" if is_last and not gaps[-1].has_comma else ","
        parts += (entry, comma, remark, lead)
    unused_gaps = [*remarks.values(), *leads.values()]
    return "".join(parts) + closing_bracket, COMMENT.findall("\n".join(unused_gaps))


def _usual_lead(layout: Layout, node: Node) -> str:
    """Return the whitespace that precedes a typical entry of a collection, which must not be empty."""
    # The second entry shows the layout best, because the first may share a line with the bracket.
    sample = node.entries[1] if len(node.entries) > 1 else node.entries[0]
    if layout.starts_line(sample.start):
        return "\n" + " " * layout.column(sample.start)
    return " "


def _read_gap(text: str) -> _Gap:
    comma = _UP_TO_COMMA.match(text)
    without_comma = comma["before"] + text[comma.end() :] if comma else text
    match = _REMARK.match(without_comma)
    remark = match[0] if match else ""
    return _Gap(text, has_comma=bool(comma), remark=remark, lead=without_comma.removeprefix(remark))
