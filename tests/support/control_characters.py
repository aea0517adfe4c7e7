"""A text with every kind of control character, and a check that none of them reached the terminal."""

import re
import unicodedata

HOSTILE = "a\x1b]0;title\x07\x1b[2J\x9b31m\x7f\u202e\u2066\u2028\u2029\r\t\nforged"
ESCAPED = r"a\u001b]0;title\u0007\u001b[2J\u009b31m\u007f\u202e\u2066\u2028\u2029\u000d\u0009\u000aforged"

OWN_SEQUENCES = re.compile(r"\x1b\[[0-9;]*m|\r\n|\n")
"""The colours of the command line, and the ends of lines."""


def assert_is_text(output: str) -> None:
    """Check that the output has no control character, and no line that HOSTILE has forged."""
    characters = set(OWN_SEQUENCES.sub("", output))
    assert not {one for one in characters if unicodedata.category(one) in ("Cc", "Cf", "Cs", "Zl", "Zp")}
    assert not re.search("^forged", output, re.MULTILINE)
