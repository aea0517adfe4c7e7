"""Edit a text with plain newlines, and give the result the line ends and the byte order mark of the file."""

import re
from collections import Counter, defaultdict, deque
from typing import Final

BYTE_ORDER_MARK: Final = "\ufeff"

_LINE_END: Final = re.compile("(\r\n|\r|\n)")


def with_newlines(raw: str) -> str:
    """Return a text without a byte order mark, in which every line ends with one newline character."""
    text = _LINE_END.sub("\n", raw.removeprefix(BYTE_ORDER_MARK))
    return text if text.endswith("\n") else f"{text}\n"


def with_line_ends_of(raw: str, text: str) -> str:
    """Undo `with_newlines` for an edited text. A new line gets the most common line end of `raw`."""
    parts = _LINE_END.split(raw.removeprefix(BYTE_ORDER_MARK))
    # The pattern captures the line ends, so lines and line ends alternate.
    old_lines = parts[::2]
    old_ends = parts[1::2]
    counts = Counter(old_ends)
    usual_end = max(counts, key=counts.__getitem__, default="\n")
    ends_by_line = defaultdict[str, deque[str]](deque)
    for line, end in zip(old_lines, old_ends, strict=False):
        ends_by_line[line].append(end)
    lines = text.removesuffix("\n").split("\n")
    ends = [ends_by_line[line].popleft() if ends_by_line[line] else usual_end for line in lines]
    if old_lines[-1]:  # The last line of the file has no line end.
        ends[-1] = ""
    mark = BYTE_ORDER_MARK if raw.startswith(BYTE_ORDER_MARK) else ""
    return mark + "".join(line + end for line, end in zip(lines, ends, strict=True))
