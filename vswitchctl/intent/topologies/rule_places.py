"""Give each ACL rule a sequence number that stays the same when rules are added or removed.

Sequence numbers start at 1. The priority and the cookie of a rule's flows derive from the rule's number.
Inserting a rule therefore leaves the flows and counters of the existing rules unchanged.
"""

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

    `former` holds the ACLs before the change, and `places` holds their sequence numbers. Editing a rule does
    not change its number.
    """
    numbers = {}
    for name, rules in acls.items():
        if name in former:
            numbers[name] = _renumber_rules(rules, former[name], rule_sequence_numbers(former, places, name))
        else:
            numbers[name] = _fill_numbers([None] * len(rules))
    return numbers


def _renumber_rules(rules: Sequence[Rule], former: Sequence[Rule], places: Sequence[int]) -> tuple[int, ...]:
    if rules == former:
        return tuple(places)
    numbers: list[int | None] = [None] * len(rules)
    matcher = SequenceMatcher(None, former, rules, autojunk=False)
    for tag, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        if tag in ("equal", "replace"):
            for index, place in zip(range(new_start, new_end), places[old_start:old_end], strict=False):
                numbers[index] = place
    return _fill_numbers(numbers)


def _fill_numbers(places: Sequence[int | None]) -> tuple[int, ...]:
    """Replace each None in a list of ACL sequence numbers with a number, so that the list ascends.

    Existing numbers change only if they are out of order or too close together to fit the new numbers.
    """
    # A retained number is never None. The `or 0` is for the type checker.
    retained = [(index, places[index] or 0) for index in sorted(_retained_indexes(places))]
    filled: list[int] = []
    # Each anchor is (index, number). The first and the last one stand for the ends of the list.
    anchors = [(-1, 0), *retained, (len(places), MAX_RULES + 1)]
    for (start_index, start_number), (end_index, end_number) in pairwise(anchors):
        gaps = end_index - start_index
        step = min((end_number - start_number) // gaps, RULE_NUMBER_GAP)
        filled += [start_number + step * count for count in range(1, gaps)]
        filled.append(end_number)
    return tuple(filled[:-1])  # The last anchor is not a rule.


def _retained_indexes(places: Sequence[int | None]) -> Iterator[int]:
    """Yield the indexes of the ACL rules that can keep their sequence numbers, last rule first.

    Two rules can keep their numbers only if the rules between them fit. For example, the numbers 10 and 12
    leave room for one rule. In general, `number - index` must not decrease.

    To keep as many numbers as possible, this function finds a longest non-decreasing subsequence of `number -
    index` (Fredman 1975).
    """
    # With any other offset, the rules before or after a rule would not fit between 1 and MAX_RULES.
    valid_offsets = range(1, MAX_RULES - len(places) + 2)
    # `lowest[n]` is the smallest value that ends a non-decreasing subsequence of length n + 1.
    lowest: list[int] = []
    last: list[int] = []  # `last[n]` is the index of the ACL rule that produced `lowest[n]`.
    predecessors: dict[int, int] = {}
    for index, place in enumerate(places):
        if place is None or place - index not in valid_offsets:
            continue
        length = bisect_right(lowest, place - index)
        if length:
            predecessors[index] = last[length - 1]
        # These slices replace the item at `length`, or append one if the list is shorter.
        lowest[length : length + 1] = [place - index]
        last[length : length + 1] = [index]
    index = last[-1] if last else -1
    while index >= 0:
        yield index
        index = predecessors.get(index, -1)
