"""Bring together the items that are alike, in the order in which they first occur."""

from collections.abc import Callable, Iterable


def group_by[T, K](items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    """Return the items that have each key. Unlike `itertools.groupby`, this needs no sorted input."""
    groups: dict[K, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups


def without_duplicates[T](items: Iterable[T]) -> tuple[T, ...]:
    return tuple(dict.fromkeys(items))
