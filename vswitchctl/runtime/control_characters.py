"""Escape control characters in command output and log messages.

Otherwise, untrusted text such as a VM name could control the terminal or forge log lines.
"""

import re
from typing import Final

_UNSAFE_IN_DOCUMENTS: Final = (
    r"\x00-\x08\x0b-\x1f"  # Match the ASCII control characters, except for tab and newline.
    r"\x7f-\x9f"  # Match DEL and the control characters U+0080 to U+009F.
    r"\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # Match characters that change text direction.
    r"\u2028\u2029"  # Match the Unicode line separator and paragraph separator.
    r"\ud800-\udfff"  # Match surrogates, which represent invalid UTF-8 bytes in file names.
)
_IN_DOCUMENT: Final = re.compile(f"[{_UNSAFE_IN_DOCUMENTS}]")
_IN_LINE: Final = re.compile(rf"[\t\n{_UNSAFE_IN_DOCUMENTS}]")


def escape_line(text: str) -> str:
    """Return the text as one line, with each control character written as a JSON escape sequence.

    JSON text still parses to the same values. Escaping a text a second time changes nothing.
    """
    return _IN_LINE.sub(_as_json_escape, text)


def escape_document(text: str) -> str:
    """Escape all control characters except newlines and tabs, using JSON syntax.

    Escaping does not change the value of a JSON string or a double-quoted YAML string.
    """
    return _IN_DOCUMENT.sub(_as_json_escape, text)


def needs_escaping(text: str) -> bool:
    """Check whether the text contains control characters other than newlines and tabs."""
    return _IN_DOCUMENT.search(text) is not None


def escape_markup(text: str) -> str:
    """Replace the control characters in an XML or DOT document with numeric character references."""
    return _IN_DOCUMENT.sub(_as_character_reference, text)


def _as_json_escape(match: re.Match[str]) -> str:
    return f"\\u{ord(match.group()):04x}"


def _as_character_reference(match: re.Match[str]) -> str:
    code = ord(match.group())
    # Use JSON escapes for the characters that XML forbids (XML 1.0, section 2.2).
    is_xml_character = code == 0x0D or 0x20 <= code < 0xD800
    return f"&#{code};" if is_xml_character else _as_json_escape(match)
