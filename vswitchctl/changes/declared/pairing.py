"""Decide which item of an old list corresponds to which item of a new list."""

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from difflib import SequenceMatcher
from typing import Any, Final

from pydantic import BaseModel

from vswitchctl.changes.declared.values import normalize_value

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

    def take_pairs(key_of: Callable[[Any], Hashable]) -> dict[int, int]:
        """Pair the remaining items that have equal keys, and remove them from both lists of indexes."""
        old_keys = {index: key_of(old[index]) for index in old_indexes}
        new_keys = {index: key_of(new[index]) for index in new_indexes}
        old_by_new = _match(old_keys, new_keys)
        paired_old = set(old_by_new.values())
        old_indexes[:] = [index for index in old_indexes if index not in paired_old]
        new_indexes[:] = [index for index in new_indexes if index not in old_by_new]
        return old_by_new

    changed: list[Pair] = []
    if old and new:
        # First discard the unchanged items. Most of them are the same object in both lists, which is the
        # fastest to detect (see topology/object_reuse.py).
        take_pairs(id)
        take_pairs(normalize_value)
        changed = [(old_index, new_index) for new_index, old_index in take_pairs(name_of).items()]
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
    # A block is a run of old rules and the run of new rules that replaces it. Either run can be empty.
    blocks = [
        (old_middle[old_start:old_end], new_middle[new_start:new_end])
        for tag, old_start, old_end, new_start, new_end in matcher.get_opcodes()
        if tag != "equal"
    ]
    # A rule has moved if it leaves one place and appears unchanged in another.
    old_in_blocks = {index: old_meanings[index] for old_run, _ in blocks for index in old_run}
    new_in_blocks = {index: new_meanings[index] for _, new_run in blocks for index in new_run}
    moved = _match(old_in_blocks, new_in_blocks)
    moved_old = set(moved.values())
    for old_indexes, new_indexes in blocks:
        unmoved_old = [index for index in old_indexes if index not in moved_old]
        unmoved_new = [index for index in new_indexes if index not in moved]
        edited = _match_edited(old, new, unmoved_old, unmoved_new)
        edited_old = set(edited.values())
        for old_index in unmoved_old:
            if old_index not in edited_old:  # The rule was removed.
                yield old_index, None
        for new_index in new_indexes:
            if new_index in moved:
                yield moved[new_index], new_index
            elif new_index in edited:
                yield edited[new_index], new_index
            else:
                yield None, new_index


def _match_edited(
    old: Sequence[BaseModel], new: Sequence[BaseModel], old_indexes: list[int], new_indexes: list[int]
) -> dict[int, int]:
    """Map the index of each new rule that is an edited version of an old rule to that old rule's index."""
    edited: dict[int, int] = {}
    start = 0
    for old_index in old_indexes:
        candidates = new_indexes[start : start + MAX_EDIT_DISTANCE]
        differences = [_count_differing_keys(old[old_index], new[index]) for index in candidates]
        if differences and min(differences) <= MAX_EDITED_KEYS:
            most_similar = differences.index(min(differences))
            edited[candidates[most_similar]] = old_index
            start += most_similar + 1  # Keep the rules in order: never pair with an earlier rule.
    return edited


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
    unused_old = defaultdict[Hashable, deque[int]](deque)
    for old_index, value in old.items():
        unused_old[value].append(old_index)
    old_by_new = {}
    for new_index, value in new.items():
        if unused_old.get(value):
            old_by_new[new_index] = unused_old[value].popleft()
    return old_by_new


def _count_differing_keys(old: BaseModel, new: BaseModel) -> int:
    return sum(value != new.__dict__[key] for key, value in old.__dict__.items())
