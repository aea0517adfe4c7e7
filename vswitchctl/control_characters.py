"""Escapes the characters that a terminal would execute, or that would forge or reorder a line.

Names, labels, descriptions and file names come from users and from other programs. The command line
(cli/common/output.py) and the log (logs.py) pass all text through this module before they write it.
"""

from __future__ import annotations

import re
from typing import Final

_UNSAFE_IN_DOCUMENTS: Final = (
    r"\x00-\x08\x0b-\x1f"  # C0 controls, except for tab and newline
    r"\x7f-\x9f"  # DEL and C1 controls
    r"\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # Unicode's property Bidi_Control
    r"\u2028\u2029"  # line and paragraph separators
    r"\ud800-\udfff"  # surrogates, which stand for the bytes of a file name that are not UTF-8
)
_IN_DOCUMENT: Final = re.compile(f"[{_UNSAFE_IN_DOCUMENTS}]")
_IN_LINE: Final = re.compile(rf"[\t\n{_UNSAFE_IN_DOCUMENTS}]")


def escape_line(text: str) -> str:
    """Return the text as one line, with each control character written as a JSON escape.

    If the text is JSON, its values therefore do not change. Escaping a text twice has the same result as
    escaping it once.
    """
    return _IN_LINE.sub(_as_json_escape, text)


def escape_document(text: str) -> str:
    """Escape the text like `escape_line`, but keep its newlines and tabs.

    The values in a JSON document do not change. The values in a YAML document do not change if every value
    for which `needs_escaping` is true is in double quotes.
    """
    return _IN_DOCUMENT.sub(_as_json_escape, text)


def needs_escaping(text: str) -> bool:
    """Check whether `escape_document` would change the text."""
    return _IN_DOCUMENT.search(text) is not None


def escape_markup(text: str) -> str:
    """Escape an XML or DOT document with character references, which do not change its values."""
    return _IN_DOCUMENT.sub(_as_character_reference, text)


def _as_json_escape(match: re.Match[str]) -> str:
    return f"\\u{ord(match.group()):04x}"


def _as_character_reference(match: re.Match[str]) -> str:
    code = ord(match.group())
    # XML 1.0, section 2.2, has no way to write a surrogate or a C0 control other than white space.
    is_xml_character = code == 0x0D or 0x20 <= code < 0xD800
    return f"&#{code};" if is_xml_character else _as_json_escape(match)
