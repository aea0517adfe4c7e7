"""The sides of a benchmark take turns, so that a change of the machine's speed affects all alike."""

from itertools import count

from scripts.bench.helpers.turns import take_turns


def test_the_order_is_reversed_after_each_round() -> None:
    clock = count()
    sides = dict.fromkeys("abc", lambda: next(clock))
    assert take_turns(sides, 2, warm_up=0) == {"a": [0, 5], "b": [1, 4], "c": [2, 3]}


def test_the_first_round_only_warms_up() -> None:
    sides = {"ours": iter([900, 1, 2]).__next__, "peer": iter([800, 3, 4]).__next__}
    assert take_turns(sides, 2) == {"ours": [1, 2], "peer": [3, 4]}


def test_a_machine_that_slows_down_steadily_favours_no_side() -> None:
    seconds = count(10)
    results = take_turns(dict.fromkeys("ab", lambda: next(seconds)), 4)
    assert sum(results["a"]) == sum(results["b"])
