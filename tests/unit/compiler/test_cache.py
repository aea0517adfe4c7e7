"""The compiler's cache runs only what changed, and refuses functions with undeclared inputs."""

from dataclasses import fields
from typing import Any

import pytest

from vswitchctl.compiler.cache import ITEMS, Cache, Items, Step, Value
from vswitchctl.compiler.inputs import FACT_INPUTS
from vswitchctl.errors import InternalError
from vswitchctl.model.state.resources import Facts

WORDS = Value[list[str]]("words")
SUFFIX = Value[str]("suffix")


def cache_with(*words: str) -> Cache:
    cache = Cache()
    cache.set(WORDS, list(words))
    return cache


def test_a_step_runs_again_only_after_its_own_input_changed() -> None:
    cache = cache_with("a")
    copied = Step(list, Step(list, WORDS))
    first = cache.get(copied)
    cache.set(SUFFIX, "!")
    assert cache.get(copied) is first
    cache.set(WORDS, ["b"])
    assert cache.get(copied) == ["b"]


def test_an_equal_result_does_not_run_later_steps() -> None:
    cache = cache_with("a")
    distinct = Step(list, Step(set, WORDS, compare=True))
    first = cache.get(distinct)
    cache.set(WORDS, ["a", "a"])
    assert cache.get(distinct) is first
    cache.set(WORDS, ["b"])
    assert cache.get(distinct) == ["b"]


def test_a_failed_step_never_returns_its_previous_result() -> None:
    cache = cache_with("1")
    number = Step(lambda words: int(words[0]), WORDS)
    assert cache.get(number) == 1
    cache.set(WORDS, ["x"])
    for _ in range(2):
        with pytest.raises(ValueError, match="x"):
            cache.get(number)
    cache.set(WORDS, ["2"])
    assert cache.get(number) == 2


def test_a_forgotten_input_is_an_error() -> None:
    cache = cache_with("a")
    hidden = ["!"]
    with pytest.raises(TypeError, match="suffix"):
        cache.get(Step(lambda words, suffix: [*words, suffix], WORDS))
    with pytest.raises(InternalError, match="'suffix' has no value"):
        cache.get(Step(list, SUFFIX))
    for function in (lambda words: words + hidden, hidden.__add__, cache.get):
        with pytest.raises(InternalError, match="undeclared inputs"):
            Step(function, WORDS)
        with pytest.raises(InternalError, match="undeclared inputs"):
            Items().get("key", function, [])


def spell(items: Items, words: list[str]) -> list[list[str]]:
    return [items.get(position, list, word) for position, word in enumerate(words)]


@pytest.mark.parametrize("function", [spell, lambda items, words: items.get_group("all", spell, words)])
def test_an_item_is_cached_until_it_changes_or_disappears(function: Any) -> None:
    cache = cache_with("a", "b")
    letters = Step(function, ITEMS, WORDS)
    first = cache.get(letters)[0]
    cache.set(WORDS, ["a", "c"])
    assert cache.get(letters) == [["a"], ["c"]] and cache.get(letters)[0] is first
    cache.set(WORDS, [])
    assert cache.get(letters) == []
    cache.set(WORDS, ["a"])
    assert cache.get(letters)[0] is not first


def test_every_fact_is_an_input() -> None:
    assert {value.name for value in FACT_INPUTS} == {spec.name for spec in fields(Facts)}


def test_a_value_is_compared_with_the_newest_of_its_equals() -> None:
    """That one shares the most objects with it. The readers still get the oldest."""
    compared = []

    def compare(old: list[str], new: list[str]) -> bool:
        compared.append(old)
        return old == new

    words = Value[list[str]]("words", compare=compare)
    versions = [["a"], ["a"], ["a"], ["b"], ["b"]]
    cache = Cache()
    results = []
    for version in versions:
        cache.set(words, version)
        results.append(cache.get(words))
    assert list(map(id, compared)) == list(map(id, versions[:-1]))
    assert list(map(id, results)) == [id(versions[index]) for index in (0, 0, 0, 3, 3)]
