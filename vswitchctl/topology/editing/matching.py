"""Recognize the items of a list in a changed version of that list."""

from __future__ import annotations

import json
from collections import defaultdict, deque
from collections.abc import Hashable, Sequence
from difflib import SequenceMatcher
from typing import Any


def fingerprint(value: Any) -> str:
    """Return a text that is equal for equal data. Unlike `==`, it tells 1 from true and respects order."""
    return json.dumps(value)


def as_list(value: Any) -> list[Any]:
    """Return the items of a key that takes one value or a list."""
    if value is None:
        return []
    return list(value) if isinstance(value, list) else [value]


def find_origins(old: Sequence[Any], new: Sequence[Any]) -> list[int | None]:
    """Return for each item of `new` the index that it had in `old`, or None if the item was added.

    An item can have moved, or it can have changed in its place.
    """
    old_prints = list(map(fingerprint, old))
    new_prints = list(map(fingerprint, new))
    origins: list[int | None] = [None] * len(new)
    differences = []
    unmatched = defaultdict[str, deque[int]](deque)
    matcher = SequenceMatcher(None, old_prints, new_prints, autojunk=False)
    for tag, old_start, old_stop, new_start, new_stop in matcher.get_opcodes():
        before = range(old_start, old_stop)
        after = range(new_start, new_stop)
        if tag == "equal":
            origins[after.start : after.stop] = before
            continue
        differences.append((before, after))
        for index in before:
            unmatched[old_prints[index]].append(index)
    # An item that disappeared in one place and appeared unchanged in another has moved.
    for position, text in enumerate(new_prints):
        if origins[position] is None and unmatched[text]:
            origins[position] = unmatched[text].popleft()
    # Pair the remaining items of each differing block. They have changed in their place.
    taken = set(origins)
    for before, after in differences:
        gone = [index for index in before if index not in taken]
        added = [position for position in after if origins[position] is None]
        if len(gone) > len(added):
            gone = _most_similar(gone, old, [new[position] for position in added])
        elif len(added) > len(gone):
            added = _most_similar(added, new, [old[index] for index in gone])
        for index, position in zip(gone, added, strict=True):
            origins[position] = index
    return origins


def _most_similar(indexes: list[int], items: Sequence[Any], others: list[Any]) -> list[int]:
    """Choose for each of `others` the index of the item that has most keys and values in common with it."""
    traits = {index: _traits(items[index]) for index in indexes}
    chosen = []
    for other in map(_traits, others):
        shared = {index: len(item_traits & other) for index, item_traits in traits.items()}
        chosen.append(max(shared, key=shared.__getitem__))
        del traits[chosen[-1]]
    return chosen


def _traits(item: Any) -> set[str]:
    return set(map(fingerprint, item.items())) if isinstance(item, dict) else set()


def unmoved(old: Sequence[Hashable], new: Sequence[Hashable]) -> set[Hashable]:
    """Return the items that keep their place in `new`, while the other items move around them."""
    blocks = SequenceMatcher(None, old, new, autojunk=False).get_matching_blocks()
    return {item for start, _, size in blocks for item in old[start : start + size]}
