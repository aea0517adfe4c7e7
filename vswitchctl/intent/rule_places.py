"""Stable sequence numbers for ACL rules, from 1: they stay while other rules are added or removed. Pure.

The priority and the cookie of a rule's flows derive from its number. So inserting a rule changes only its own
flows; those of others stay, with their counters.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from itertools import pairwise

from vswitchctl.model.document.acl import MAX_RULES, Rule
from vswitchctl.model.state.intent import Acls, Places, places_in

STEP = 16
"""The gap left after a rule where there is room: rules are often inserted at the same place again."""


def allocate_places(acls: Acls, former: Acls, places: Places) -> dict[str, tuple[int, ...]]:
    """Number all rules; existing ones keep theirs, except the fewest that must make room.

    An edited rule keeps its number. former, places: the present rules and numbers.
    """
    return {
        name: _kept(rules, former[name], places_in(former, places, name))
        if name in former
        else _filled([None] * len(rules))
        for name, rules in acls.items()
    }


def _kept(rules: Sequence[Rule], former: Sequence[Rule], places: Sequence[int]) -> tuple[int, ...]:
    if rules == former:
        return tuple(places)
    found: list[int | None] = [None] * len(rules)
    for same, low, high, at, end in SequenceMatcher(None, former, rules, autojunk=False).get_opcodes():
        if same in ("equal", "replace"):
            for number, place in zip(range(at, end), places[low:high], strict=False):
                found[number] = place
    return _filled(found)


def _filled(places: Sequence[int | None]) -> tuple[int, ...]:
    """Ascending numbers: those given, where they leave room for the others, which are spread in between."""
    staying = [(at, places[at] or 0) for at in reversed([*_staying(places)])]
    filled: list[int] = []
    for (before, low), (after, high) in pairwise([(-1, 0), *staying, (len(places), MAX_RULES + 1)]):
        between = after - before
        step = min((high - low) // between, STEP)
        filled += [low + step * number for number in range(1, between)]
        filled.append(high)
    return tuple(filled[:-1])


def _staying(places: Sequence[int | None]) -> Iterator[int]:
    """The indices, last first, of the most numbers that can stay.

    Two leave room for what is between them where the later one's number, less its index, is no lower: the
    answer is a longest non-decreasing subsequence of these differences (Fredman 1975).
    """
    room = range(1, MAX_RULES - len(places) + 2)
    lowest: list[int] = []  # last element of a subsequence of each length
    last: list[int] = []  # its index
    before: dict[int, int] = {}
    for at, place in enumerate(places):
        if place is None or place - at not in room:
            continue
        length = bisect_right(lowest, place - at)
        if length:
            before[at] = last[length - 1]
        lowest[length : length + 1], last[length : length + 1] = [place - at], [at]
    at = last[-1] if last else -1
    while at >= 0:
        yield at
        at = before.get(at, -1)
