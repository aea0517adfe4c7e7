"""Select entries of a mapping, such as those that differ from an earlier version of it.

`replaced_keys` is for versions that share the objects of unchanged entries. Its loops run inside the
interpreter's built-in functions, and so take a tenth of the time of a Python loop.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from itertools import compress, islice, repeat
from operator import eq, is_, is_not
from typing import Any

_MISSING = sentinel("_MISSING")


def replaced_keys[K](before: Mapping[K, object], now: Mapping[K, object]) -> set[K]:
    """Return the keys that were added or removed, or whose value is another object."""
    if before is now:
        return set()
    former_values = map(before.get, now, repeat(_MISSING))
    replaced = set(compress(now, map(is_not, former_values, now.values(), strict=False)))
    added_count = len(replaced) - sum(map(before.__contains__, replaced))
    if len(before) + added_count > len(now):
        replaced |= before.keys() - now.keys()
    return replaced


def changed_keys[K](before: Mapping[K, object], now: Mapping[K, object]) -> set[K]:
    """Return the keys that were added or removed, or whose value is no longer equal."""
    return {key for key in replaced_keys(before, now) if before.get(key, _MISSING) != now.get(key, _MISSING)}


def begins_with(entries: Any, start: Any) -> bool:
    """Check whether a dict or a sequence begins with the very objects of another, under the same keys."""
    if len(start) > len(entries):
        return False
    if entries is start:
        return True
    if isinstance(entries, dict):
        has_same_values = all(map(is_, start.values(), entries.values(), strict=False))
        return has_same_values and all(map(eq, start.keys(), entries.keys(), strict=False))
    return all(map(is_, start, entries, strict=False))


def common_prefix_length(some: Sequence[Any], others: Sequence[Any]) -> int:
    """Return the length of the common prefix of two sequences, comparing the items by identity."""
    # The final False marks the end of the shorter sequence.
    is_identical = [*map(is_, some, others, strict=False), False]
    return is_identical.index(False)


def entries_after(entries: Any, count: int) -> Iterable[Any]:
    """Return the items of a dict, or the elements of a sequence, without the first `count` ones."""
    return islice(entries.items(), count, None) if isinstance(entries, dict) else entries[count:]


def only_keys[K, V](entries: Mapping[K, V], keys: Container[K]) -> dict[K, V]:
    """Return the entries that have one of the keys, in their order in `entries`."""
    return {key: entries[key] for key in filter(keys.__contains__, entries)}


def without_keys[K, V](entries: Mapping[K, V], keys: Container[K]) -> dict[K, V]:
    """Return the entries that have none of the keys, in their order in `entries`."""
    return {key: value for key, value in entries.items() if key not in keys}


def look_up_each[K, V](entries: Mapping[K, V], keys: Iterable[K]) -> dict[K, V]:
    """Return the entries that have one of the keys, in the order of `keys`, without reading the others."""
    return {key: entries[key] for key in keys if key in entries}


def without_none[K, V](entries: Mapping[K, V | None]) -> dict[K, V]:
    return {key: value for key, value in entries.items() if value is not None}


def new_or_changed[K, V](before: Mapping[K, object], now: Mapping[K, V]) -> dict[K, V]:
    """Return the entries of `now` that had another value before. A missing value counts as None."""
    return {key: value for key, value in now.items() if before.get(key) != value}
