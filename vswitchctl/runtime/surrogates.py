"""Find the lone surrogates in decoded data.

JSON escapes and Python strings can hold half of a UTF-16 pair, but UTF-8 cannot encode it (RFC 3629).
"""

import re
from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.runtime.nested_data import walk

Path = tuple[str | int, ...]

_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")

SURROGATE_REMEDY: Final = "remove it, or write the whole character"


def find_surrogates(data: Any) -> Iterator[tuple[Path, str]]:
    """Yield the path and an error message for each key or string that contains a lone surrogate."""
    for parents, step, value in walk(data):
        surrogate = _first_surrogate(step) or _first_surrogate(value)
        if surrogate:
            code = f"U+{ord(surrogate):04X}"
            yield (*parents, step), f"the text contains the lone surrogate {code}, which is not a character"


def _first_surrogate(value: object) -> str:
    if not isinstance(value, str) or value.isascii():
        return ""
    match = _SURROGATE.search(value)
    return match.group() if match else ""
