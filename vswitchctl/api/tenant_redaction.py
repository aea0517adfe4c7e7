"""Replace the names of another tenant's outside network and uplinks in the views that a tenant gets."""

from __future__ import annotations

import re
from collections.abc import Set
from typing import Any, Final, TypeVar

from vswitchctl.model.views.common import View
from vswitchctl.runtime.memo import function_cache

PLACEHOLDER: Final = "(outside)"

V = TypeVar("V", bound=View)


def redact(view: V, names: Set[str]) -> V:
    """Return a view in whose texts the given names are replaced, wherever one stands as a whole word."""
    redacted: V = _redact(view, _pattern(frozenset(names))) if names else view
    return redacted


@function_cache(maxsize=256)
def _pattern(names: frozenset[str]) -> re.Pattern[str]:
    words = "|".join(map(re.escape, names))
    # A single hyphen or a dot can be part of a longer name, but "--" separates the ends in a link's name.
    name_start = r"(?:(?<=--)|(?<![\w.-]))"
    name_end = r"(?:(?=--)|(?![\w-]|\.\w))"
    return re.compile(f"{name_start}(?:{words}){name_end}")


def _redact(value: Any, pattern: re.Pattern[str]) -> Any:
    if type(value) is str:
        return pattern.sub(PLACEHOLDER, value)
    if type(value) is tuple:
        return tuple(_redact(item, pattern) for item in value)
    if isinstance(value, View):
        fields = {name: item for name, item in vars(value).items() if name not in _KEYWORD_FIELDS}
        return value.model_copy(update={name: _redact(item, pattern) for name, item in fields.items()})
    return value


_KEYWORD_FIELDS: Final = frozenset(
    {"topology", "tenant", "host", "bridge", "kind", "status", "verdict", "table"}
)
"""These fields never name a network or an uplink, although their value may be spelled like one."""
