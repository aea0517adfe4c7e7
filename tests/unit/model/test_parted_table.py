"""A bridge's flows in parts: their union."""

import pytest

from vswitchctl.errors import InternalError
from vswitchctl.model.flow import PartedTable


def test_the_union_is_made_again_after_it_was_freed() -> None:
    table = PartedTable({"l2": {"a": {b"1": b"one"}, "b": {b"2": b"two"}}, "acl": {"": {b"3": b"three"}}})
    whole = table.whole
    assert whole == {b"1": b"one", b"2": b"two", b"3": b"three"}
    assert table.whole is whole
    table.free_whole()
    assert table.whole == whole
    assert table.whole is not whole


def test_two_parts_with_flows_of_one_match_are_refused() -> None:
    with pytest.raises(InternalError, match=r"flows with the same match \(number of duplicates: 1\)"):
        PartedTable({"l2": {"a": {b"1": b"one"}}, "acl": {"": {b"1": b"two"}}}).whole  # noqa: B018
