"""Give each ACL rule a sequence number that stays the same when rules are added or removed.

Sequence numbers start at 1. The priority and the cookie of a rule's flows derive from the rule's number.
Inserting a rule therefore leaves the flows and counters of the existing rules unchanged.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from itertools import pairwise

from vswitchctl.model.document.acl import MAX_RULES, Rule
from vswitchctl.model.state.intent import Acls, Places, rule_sequence_numbers

RULE_NUMBER_GAP = 16
"""The preferred gap between the sequence numbers of ACL rules.

The gap leaves room to insert several rules at the same point, as users often do.
"""


def allocate_rule_numbers(acls: Acls, former: Acls, places: Places) -> dict[str, tuple[int, ...]]:
    """Assign a sequence number to every ACL rule, renumbering as few existing rules as possible.

    An edited rule keeps its number. `former` contains the current rules, and `places` contains their numbers.
    """
    return {
        name: _renumber_rules(rules, former[name], rule_sequence_numbers(former, places, name))
        if name in former
        else _fill_numbers([None] * len(rules))
        for name, rules in acls.items()
    }


def _renumber_rules(rules: Sequence[Rule], former: Sequence[Rule], places: Sequence[int]) -> tuple[int, ...]:
    if rules == former:
        return tuple(places)
    numbers: list[int | None] = [None] * len(rules)
    for tag, old_start, old_end, new_start, new_end in SequenceMatcher(
        None, former, rules, autojunk=False
    ).get_opcodes():
        if tag in ("equal", "replace"):
            for index, place in zip(range(new_start, new_end), places[old_start:old_end], strict=False):
                numbers[index] = place
    return _fill_numbers(numbers)


def _fill_numbers(places: Sequence[int | None]) -> tuple[int, ...]:
    """Complete a list of ACL sequence numbers, in which None marks a rule that has no number yet.

    The result is ascending. An existing number is kept if it leaves enough room for the rules around it.
    """
    retained = [(index, places[index] or 0) for index in reversed([*_retained_indexes(places)])]
    filled: list[int] = []
    for (before, low), (after, high) in pairwise([(-1, 0), *retained, (len(places), MAX_RULES + 1)]):
        between = after - before
        step = min((high - low) // between, RULE_NUMBER_GAP)
        filled += [low + step * number for number in range(1, between)]
        filled.append(high)
    return tuple(filled[:-1])


def _retained_indexes(places: Sequence[int | None]) -> Iterator[int]:
    """Yield the indexes of the largest set of rules that can keep their numbers, in reverse order.

    Define the offset of a rule as its sequence number minus its index. Two rules leave enough numbers for the
    rules between them if the offset does not decrease. The result is therefore a longest non-decreasing
    subsequence of the offsets (Fredman 1975).
    """
    valid_offsets = range(1, MAX_RULES - len(places) + 2)
    # `lowest[n]` is the smallest final offset among the subsequences of length n + 1 found so far.
    lowest: list[int] = []
    last: list[int] = []  # `last[n]` is the index of the rule whose offset is `lowest[n]`.
    predecessors: dict[int, int] = {}
    for index, place in enumerate(places):
        if place is None or place - index not in valid_offsets:
            continue
        length = bisect_right(lowest, place - index)
        if length:
            predecessors[index] = last[length - 1]
        lowest[length : length + 1], last[length : length + 1] = [place - index], [index]
    index = last[-1] if last else -1
    while index >= 0:
        yield index
        index = predecessors.get(index, -1)
