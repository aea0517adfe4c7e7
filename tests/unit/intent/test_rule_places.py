"""Rules keep their places while others come and go."""

from itertools import combinations, pairwise
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.intent.topologies.rule_places import RULE_NUMBER_GAP, allocate_rule_numbers
from vswitchctl.model.document.acl import MAX_RULES, Rule


def rules(*ports: int) -> tuple[Rule, ...]:
    return tuple(
        Rule.model_validate({"direction": "in", "action": "allow", "protocol": "tcp", "ports": [port]})
        for port in ports
    )


def placed(now: tuple[Rule, ...], former: tuple[Rule, ...], places: tuple[int, ...]) -> tuple[int, ...]:
    return allocate_rule_numbers({"a": now}, {"a": former}, {"a": places})["a"]


def test_a_new_acl_leaves_gaps() -> None:
    assert allocate_rule_numbers({"a": rules(1, 2, 3)}, {}, {}) == {
        "a": (RULE_NUMBER_GAP, 2 * RULE_NUMBER_GAP, 3 * RULE_NUMBER_GAP)
    }
    (full,) = allocate_rule_numbers({"a": rules(*range(1, MAX_RULES + 1))}, {}, {}).values()
    assert full == tuple(range(1, MAX_RULES + 1))


def test_one_that_comes_goes_or_is_edited_moves_no_other() -> None:
    three, places = rules(1, 2, 3), (16, 32, 48)
    assert placed(rules(9, 1, 2, 3), three, places) == (8, 16, 32, 48)
    assert placed(rules(1, 9, 2, 3), three, places) == (16, 24, 32, 48)
    assert placed(rules(1, 2, 3, 9), three, places) == (16, 32, 48, 64)
    assert placed(rules(1, 3), three, places) == (16, 48)
    assert placed(rules(1, 9, 3), three, places) == places


def test_without_gaps_the_nearest_make_room() -> None:
    assert placed(rules(9, 1, 2, 3), rules(1, 2, 3), (1, 2, 16)) == (4, 8, 12, 16)


def test_places_that_were_never_stored_have_no_gaps() -> None:
    former = rules(1, 2, 3)
    assert allocate_rule_numbers({"a": former}, {"a": former}, {}) == {"a": (1, 2, 3)}


@given(st.data())
def test_as_many_stay_as_can(data: Any) -> None:
    """Against all that could: of small ACLs at the end of the places."""
    low = MAX_RULES - 9
    places = tuple(sorted(data.draw(st.sets(st.integers(low, MAX_RULES), max_size=6))))
    former = rules(*range(1, len(places) + 1))
    order = [port for port in range(1, len(places) + 1) if data.draw(st.booleans())]
    for new in range(20, 20 + data.draw(st.integers(0, 3))):
        order.insert(data.draw(st.integers(0, len(order))), new)
    found = placed(rules(*order), former, places)
    assert all(a < b for a, b in pairwise((0, *found, MAX_RULES + 1))) and len(found) == len(order)
    had = {index: places[port - 1] for index, port in enumerate(order) if port < 20}
    assert len({*found} & {*places}) >= max(
        len(some)
        for size in range(len(had) + 1)
        for some in combinations(had, size)
        if fits(some, had, len(order))
    )


def fits(some: tuple[int, ...], had: dict[int, int], count: int) -> bool:
    marks = [(-1, 0), *((index, had[index]) for index in some), (count, MAX_RULES + 1)]
    return all(high - low >= after - before for (before, low), (after, high) in pairwise(marks))
