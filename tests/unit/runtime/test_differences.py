"""The differences between two versions of a mapping are those that a plain loop finds."""

from random import Random

from vswitchctl.runtime.differences import changed_keys, only_keys, replaced_keys


def test_added_removed_replaced_and_changed_keys_are_found() -> None:
    random = Random(1)
    values = [None, [1], [1], [2]]
    absent = object()
    for _ in range(500):
        before, now = ({random.randrange(5): random.choice(values) for _ in range(4)} for _ in range(2))
        pairs = {key: (before.get(key, absent), now.get(key, absent)) for key in range(5)}
        assert replaced_keys(before, now) == {key for key, (old, new) in pairs.items() if old is not new}
        assert changed_keys(before, now) == {key for key, (old, new) in pairs.items() if old != new}


def test_selected_entries_keep_their_order() -> None:
    assert list(only_keys({3: "c", 2: "b", 1: "a"}, {1, 3, 4}).items()) == [(3, "c"), (1, "a")]
