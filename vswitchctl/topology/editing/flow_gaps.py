"""Put the commas, line breaks and comments between the entries of a changed flow collection."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from vswitchctl.topology.editing.yaml_layout import COMMENT, Layout, Node

_UP_TO_COMMA: Final = re.compile(r"((?:\s|#.*)*+),")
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
    starts = [*(entry.start for entry in node.entries), node.end - 1]
    ends = [node.inside, *(entry.end for entry in node.entries)]
    gaps = [_read_gap(text[end:start]) for end, start in zip(ends, starts, strict=True)]
    # The second entry shows the layout best, because the first may share a line with the bracket.
    sample = starts[min(1, count - 1)]
    is_multiline = count and layout.starts_line(sample)
    usual_lead = "\n" + " " * layout.column(sample) if is_multiline else " "
    # Each entry owns the remark after it and the lead before it. Both are removed here once written.
    remarks = {index: gap.remark for index, gap in enumerate(gaps[1:])}
    leads = {index: gap.lead for index, gap in enumerate(gaps) if index}
    parts = [text[node.start : node.inside]]
    closing_bracket = text[node.end - 1]
    if not count or not entries:
        parts.append(", ".join(entry for _, entry in entries))
        comments = COMMENT.findall("\n".join(gap.text for gap in gaps))
        return "".join(parts) + closing_bracket, comments
    parts.append(gaps[0].text)
    # The closing bracket counts as one more entry.
    for (index, entry), (next_index, _) in pairwise([*entries, (count, "")]):
        if index is not None and next_index == index + 1:
            # These two entries were neighbours before, so the text between them stays.
            del remarks[index], leads[index + 1]
            parts += (entry, gaps[index + 1].text)
            continue
        lead = usual_lead if next_index is None else leads.pop(next_index, usual_lead)
        remark = remarks.pop(index) if index is not None and lead.startswith("\n") else ""
        comma = "," if next_index != count or gaps[-1].has_comma else ""
        parts += (entry, comma, remark, lead)
    unused_gaps = [*remarks.values(), *leads.values()]
    return "".join(parts) + closing_bracket, COMMENT.findall("\n".join(unused_gaps))


def _read_gap(text: str) -> _Gap:
    comma = _UP_TO_COMMA.match(text)
    rest = comma[1] + text[comma.end() :] if comma else text
    match = _REMARK.match(rest)
    remark = match[0] if match else ""
    return _Gap(text, has_comma=bool(comma), remark=remark, lead=rest.removeprefix(remark))
