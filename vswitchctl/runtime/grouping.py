"""Bring together the items that are alike, in the order in which they first occur."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeVar

K = TypeVar("K")
T = TypeVar("T")


def group_by(items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    """Return the items that have each key. Unlike `itertools.groupby`, this needs no sorted input."""
    groups: dict[K, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups


def without_duplicates(items: Iterable[T]) -> tuple[T, ...]:
    return tuple(dict.fromkeys(items))
