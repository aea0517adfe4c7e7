"""Recognize the items of a list in a changed version of that list."""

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
    old_fingerprints = list(map(fingerprint, old))
    new_fingerprints = list(map(fingerprint, new))
    origins: list[int | None] = [None] * len(new)
    differences: list[tuple[range, range]] = []
    # This maps a fingerprint to the old indexes that have it and lie outside the equal blocks.
    unmatched = defaultdict[str, deque[int]](deque)
    matcher = SequenceMatcher(None, old_fingerprints, new_fingerprints, autojunk=False)
    for tag, old_start, old_stop, new_start, new_stop in matcher.get_opcodes():
        old_block = range(old_start, old_stop)
        new_block = range(new_start, new_stop)
        if tag == "equal":
            origins[new_block.start : new_block.stop] = old_block
            continue
        differences.append((old_block, new_block))
        for index in old_block:
            unmatched[old_fingerprints[index]].append(index)
    # An item that disappeared in one place and appeared unchanged in another has moved.
    for position, text in enumerate(new_fingerprints):
        if origins[position] is None and unmatched[text]:
            origins[position] = unmatched[text].popleft()
    _pair_changed_items(old, new, differences, origins)
    return origins


def _pair_changed_items(
    old: Sequence[Any], new: Sequence[Any], differences: list[tuple[range, range]], origins: list[int | None]
) -> None:
    """Fill in `origins` for the items that have changed in their place.

    Each difference is a block of indexes in `old`, with the block of positions in `new` that replaces it.
    """
    taken = set(origins)
    for old_block, new_block in differences:
        gone = [index for index in old_block if index not in taken]
        added = [position for position in new_block if origins[position] is None]
        if len(gone) > len(added):
            gone = _most_similar(gone, old, [new[position] for position in added])
        elif len(added) > len(gone):
            added = _most_similar(added, new, [old[index] for index in gone])
        for index, position in zip(gone, added, strict=True):
            origins[position] = index


def _most_similar(indexes: list[int], items: Sequence[Any], others: list[Any]) -> list[int]:
    """Choose for each of `others` the index of the item that has most keys and values in common with it."""
    traits = {index: _traits(items[index]) for index in indexes}
    chosen = []
    for other_traits in map(_traits, others):
        shared_counts = {index: len(item_traits & other_traits) for index, item_traits in traits.items()}
        best = max(shared_counts, key=shared_counts.__getitem__)
        chosen.append(best)
        del traits[best]  # An item can be chosen only once.
    return chosen


def _traits(item: Any) -> set[str]:
    return set(map(fingerprint, item.items())) if isinstance(item, dict) else set()


def unmoved(old: Sequence[Hashable], new: Sequence[Hashable]) -> set[Hashable]:
    """Return the items that keep their place in `new`, while the other items move around them."""
    blocks = SequenceMatcher(None, old, new, autojunk=False).get_matching_blocks()
    return {item for start, _, size in blocks for item in old[start : start + size]}
