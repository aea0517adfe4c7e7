"""Decide whether an empty value that the models refuse counts as a missing key."""

from typing import Any, Final

from pydantic_core import PydanticUndefined

from vswitchctl.topology.loading.key_paths import declarations_at
from vswitchctl.topology.loading.marked_data import Path, has_item

_PROTECTING_KEYS: Final = frozenset(
    (
        # These keys select traffic or addresses, and select more if they are missing.
        "acls", "groups", "expect", "trunk", "range", "reserved", "ip", "allowed", "forwards", "resolvers",
        "forward",
        # These keys limit or encrypt traffic, or keep it from vswitchctl's own flows.
        "qos", "storm", "rate", "encryption", "controller", "default_route",
    )
)  # fmt: skip
"""An empty value in or below these keys stays an error, because it may be a template's unset variable."""

_HARMLESS_KEYS: Final = frozenset(("description", "log", "affinity"))
"""These keys select and protect nothing, even below one of `_PROTECTING_KEYS`."""


def is_empty(value: Any) -> bool:
    return value is None or (isinstance(value, str) and not value.strip())


def counts_as_missing(data: Any, path: Path) -> bool:
    """Check whether a path in a document leads to an optional key whose empty value can be ignored."""
    value = data
    for step in path:
        if not has_item(value, step):
            return False
        value = value[step]
    if not is_empty(value):
        return False
    declarations = declarations_at(path, has_kind=False).keys
    is_optional = any(declared.default is not PydanticUndefined for declared in declarations)
    if not is_optional or not _is_key(path):
        return False
    return path[-1] in _HARMLESS_KEYS or _PROTECTING_KEYS.isdisjoint(_key_names(path))


def _key_names(path: Path) -> list[str | int]:
    """Return the steps of a path that are keys."""
    return [path[length - 1] for length in range(1, len(path) + 1) if _is_key(path[:length])]


def _is_key(path: Path) -> bool:
    """Check whether a path ends in a key, rather than in a list index or in a name that the user chose."""
    declarations = declarations_at(path, has_kind=False).keys
    return declarations != declarations_at(path[:-1], has_kind=False).keys
