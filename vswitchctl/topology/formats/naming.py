"""Converts arbitrary text to short, unique ASCII names that are valid in a topology."""

import re
import unicodedata
from collections import defaultdict
from typing import Any, Final

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.topology.checks.names import device_problem

NAME_MAX: Final = 63
"""The maximum length of a name in a topology, as enforced by the `Name` type."""

_LETTERS: Final = {
    "ß": "ss",
    "æ": "ae",
    "Æ": "AE",
    "œ": "oe",
    "Œ": "OE",
    "ø": "o",
    "Ø": "O",
    "ð": "d",
    "Ð": "D",
    "þ": "th",
    "Þ": "Th",
    "ł": "l",
    "Ł": "L",
    "đ": "d",
    "Đ": "D",
    "ı": "i",
    "ħ": "h",
    "Ħ": "H",
    "ŋ": "ng",
}
_TRANSLITERATION: Final = str.maketrans(_LETTERS | dict.fromkeys("'’‘`´", ""))
"""The ASCII replacements for letters such as 'ß', which Unicode normalization cannot convert.

The table also deletes apostrophes, which would otherwise become hyphens in a name.
"""


_TUPLE: Final = re.compile(r"\((?:[(), \d.-]|'[\w.-]+')+\)")
"""Matches a tuple of numbers and names as Python prints it, which is how networkx writes it to GraphML."""


def tuple_text(items: list[Any]) -> str:
    """Return the ID that GraphML has for a tuple vertex, given the list that JSON has for it."""
    parts = [tuple_text(item) if isinstance(item, list) else repr(item) for item in items]
    return f"({parts[0]},)" if len(parts) == 1 else f"({', '.join(parts)})"


def name_of_vertex(identifier: str) -> str:
    """Return the node name for the ID of a vertex, such as 'leaf-1' for "('leaf', 1)"."""
    if _TUPLE.fullmatch(identifier):
        return "-".join(re.findall(r"[\w.-]+", identifier))
    # Replace the '::' in yEd's nested IDs, such as 'n0::n1', because node names cannot contain it.
    return identifier.replace("::", ".")


def as_name(text: str, longest: int = NAME_MAX) -> str:
    """Convert text to a valid name, for example 'St. Gallen (old)' to 'St-Gallen-old'.

    Return '' if the text has no usable letters or digits.
    """
    # Cut very long text first. The factor leaves room for the characters that are dropped below.
    decomposed = unicodedata.normalize("NFKD", text[: longest * 8].translate(_TRANSLITERATION))
    ascii_text = decomposed.encode("ascii", "ignore").decode()
    # Replace invalid characters, and dots that no letter or digit follows, with hyphens.
    hyphenated = re.sub(r"(?:[^A-Za-z0-9_.]|\.(?![A-Za-z0-9]))+", "-", ascii_text)
    return hyphenated.lstrip("-._")[:longest].rstrip("-.")


class DeviceNames:
    """Allocates unique, valid device names."""

    def __init__(self) -> None:
        self._taken: set[str] = set()
        self._next_suffix: defaultdict[str, int] = defaultdict(lambda: 2)

    def take(self, text: str, longest: int) -> bool:
        """Reserve `text` as a name. Return False if the name is invalid or already in use."""
        if not text or text in self._taken:
            return False
        if text != as_name(text, longest) or device_problem(text[:IFNAME_MAX]):
            return False
        self._taken.add(text)
        return True

    def give(self, longest: int, *texts: str) -> str:
        """Reserve and return a unique device name, derived from the first usable candidate string.

        If the name is already in use, append a number, as in 'router-2'.
        """
        base = next(filter(None, (as_name(text, longest) for text in texts)), "node")
        if device_problem(base[:IFNAME_MAX]):
            base = f"n-{base}"[:longest]
        name = base
        while not self.take(name, longest):
            number = f"-{self._next_suffix[base]}"
            self._next_suffix[base] += 1
            name = base[: longest - len(number)].rstrip("-._") + number
        return name
