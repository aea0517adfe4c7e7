"""Makes valid names of any text: ASCII, short, unique."""

from __future__ import annotations

import re
import unicodedata
from collections import defaultdict
from typing import Final

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.topology.checks.names import device_problem

NAME_MAX: Final = 63
"""Maximum length of a name, as in `model.topology.Name`."""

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
_SPELLED: Final = str.maketrans(_LETTERS | dict.fromkeys("'’‘`´", ""))
"""Latin letters that Unicode does not decompose into a base letter and an accent; apostrophes join words."""


def as_name(text: str, longest: int = NAME_MAX) -> str:
    """A valid name that reads like the text: 'St. Gallen (old)' -> 'St-Gallen-old'. '' without letters."""
    decomposed = unicodedata.normalize("NFKD", text[: longest * 8].translate(_SPELLED))
    plain = decomposed.encode("ascii", "ignore").decode()
    joined = re.sub(r"(?:[^A-Za-z0-9_.]|\.(?![A-Za-z0-9]))+", "-", plain)
    return joined.lstrip("-._")[:longest].rstrip("-.")


class DeviceNames:
    """Allocates valid device names, each once."""

    def __init__(self) -> None:
        self._taken: set[str] = set()
        self._next: defaultdict[str, int] = defaultdict(lambda: 2)

    def take(self, text: str, longest: int) -> bool:
        """Reserve a text as it is; False where it is invalid or taken."""
        if (
            not text
            or text in self._taken
            or text != as_name(text, longest)
            or device_problem(text[:IFNAME_MAX])
        ):
            return False
        self._taken.add(text)
        return True

    def give(self, longest: int, *texts: str) -> str:
        """A name after the first text with usable letters; numbered where it is taken."""
        base = next(filter(None, (as_name(text, longest) for text in texts)), "node")
        if device_problem(base[:IFNAME_MAX]):
            base = f"n-{base}"[:longest]
        name = base
        while not self.take(name, longest):
            number = f"-{self._next[base]}"
            self._next[base] += 1
            name = base[: longest - len(number)].rstrip("-._") + number
        return name
