"""Decide which item of an old list corresponds to which item of a new list."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from difflib import SequenceMatcher
from typing import Any, Final

from pydantic import BaseModel

from vswitchctl.planning.declared.values import normalize_value

Pair = tuple[int | None, int | None]
"""The index of an item in the old list and in the new list. An index is None if that list lacks the item."""

MAX_EDITED_KEYS: Final = 2
"""A plan shows an ACL rule as edited if at most this many of its fields have changed.

If more fields have changed, the plan shows one removed rule and one added rule.
"""

MAX_EDIT_DISTANCE: Final = 10
"""To detect an edited ACL rule, each old rule is compared with at most this many new rules."""


def pair_unordered(old: Sequence[Any], new: Sequence[Any], name_of: Callable[[Any], str]) -> list[Pair]:
    """Return (old index, new index) for the items that differ between two unordered lists.

    An old item and a new item form a pair if they have the same name.
    """
    old_indexes = list(range(len(old)))
    new_indexes = list(range(len(new)))
    changed: list[Pair] = []
    # Pair the items by object identity, then by value, and then by name.
    # Identity is fastest, and works for most unchanged items (see topology/object_reuse.py).
    identities: tuple[Callable[[Any], Hashable], ...] = (id, normalize_value, name_of)
    for identity in identities:
        if not old or not new:
            break
        old_identities = {index: identity(old[index]) for index in old_indexes}
        new_identities = {index: identity(new[index]) for index in new_indexes}
        pairs = _match(old_identities, new_identities)
        paired_old = set(pairs.values())
        old_indexes = [index for index in old_indexes if index not in paired_old]
        new_indexes = [index for index in new_indexes if index not in pairs]
        if identity is name_of:
            changed = [(old_index, new_index) for new_index, old_index in pairs.items()]
    removed: list[Pair] = [(index, None) for index in old_indexes]
    added: list[Pair] = [(None, index) for index in new_indexes]
    return removed + changed + added


def pair_ordered(old: Sequence[BaseModel], new: Sequence[BaseModel]) -> Iterator[Pair]:
    """Yield (old index, new index) for each ACL rule that was removed, added, edited or moved.

    A rule does not count as moved if it only shifts because earlier rules were added or removed.
    """
    # Remove the common prefix and suffix of the two rule lists before running SequenceMatcher.
    # On long lists, SequenceMatcher is slow and fails to match frequently repeated rules.
    old_middle, new_middle = _differing_middle(old, new)
    old_meanings = {index: normalize_value(old[index]) for index in old_middle}
    new_meanings = {index: normalize_value(new[index]) for index in new_middle}
    matcher = SequenceMatcher(a=list(old_meanings.values()), b=list(new_meanings.values()))
    blocks = [
        (old_middle[old_start:old_end], new_middle[new_start:new_end])
        for tag, old_start, old_end, new_start, new_end in matcher.get_opcodes()
        if tag != "equal"
    ]
    moved = _match(
        {index: old_meanings[index] for indexes, _ in blocks for index in indexes},
        {index: new_meanings[index] for _, indexes in blocks for index in indexes},
    )
    moved_old = set(moved.values())
    for old_indexes, new_indexes in blocks:
        candidates = [index for index in new_indexes if index not in moved]
        edited: dict[int, int] = {}
        for old_index in old_indexes:
            if old_index in moved_old:
                continue
            distances = [
                _count_differing_keys(old[old_index], new[index]) for index in candidates[:MAX_EDIT_DISTANCE]
            ]
            if distances and min(distances) <= MAX_EDITED_KEYS:
                position = distances.index(min(distances))
                edited[candidates[position]] = old_index
                del candidates[: position + 1]  # Keep the rules in order: never pair with an earlier rule.
            else:
                yield old_index, None
        for index in new_indexes:
            former_index = moved[index] if index in moved else edited.get(index)
            yield former_index, index


def _differing_middle(old: Sequence[BaseModel], new: Sequence[BaseModel]) -> tuple[range, range]:
    """Return the index ranges of both lists that remain after removing their common prefix and suffix."""
    shorter = min(len(old), len(new))
    prefix = 0
    while prefix < shorter and old[prefix] == new[prefix]:
        prefix += 1
    suffix = 0
    while prefix + suffix < shorter and old[-1 - suffix] == new[-1 - suffix]:
        suffix += 1
    return range(prefix, len(old) - suffix), range(prefix, len(new) - suffix)


def _match(old: dict[int, Hashable], new: dict[int, Hashable]) -> dict[int, int]:
    """Map each index in `new` to an index in `old` that has an equal value. No old index is used twice."""
    indexes = defaultdict[Hashable, deque[int]](deque)
    for index, identity in old.items():
        indexes[identity].append(index)
    return {index: indexes[identity].popleft() for index, identity in new.items() if indexes.get(identity)}


def _count_differing_keys(old: BaseModel, new: BaseModel) -> int:
    return sum(value != new.__dict__[key] for key, value in old.__dict__.items())
