"""Recording a release only adds lines to the list of promises."""

from __future__ import annotations

from pathlib import Path

from tests.support.promises.promise_list import (
    Promise,
    add_release,
    promises_up_to,
    read_releases,
    requires_only,
)


def node(*claims: str) -> set[Promise]:
    return {Promise("file", "Node", claim) for claim in claims}


def test_a_release_adds_its_new_promises_and_keeps_all_earlier_ones(tmp_path: Path) -> None:
    first = node("key mtu", "key vlan", requires_only(["kind"]))
    add_release(tmp_path, "v9", "9.0.0", first)
    add_release(tmp_path, "v10", "10.0.0", node("key mac", "key mtu", requires_only([])))
    add_release(tmp_path, "v11", "11.0.0", node(requires_only(["mac"])))
    assert (tmp_path / "promises.txt").read_text().splitlines() == [
        "file | Node | key mac | v10",
        "file | Node | key mtu | v9",
        "file | Node | key vlan | v9",
        "file | Node | requires only [] | v10",
        "file | Node | requires only [kind] | v9",
    ]
    assert list(read_releases(tmp_path).items()) == [("v9", "9.0.0"), ("v10", "10.0.0"), ("v11", "11.0.0")]
    assert promises_up_to("v9", tmp_path) == first
    assert promises_up_to("v10", tmp_path) == first | node("key mac", requires_only([]))


def test_a_release_takes_over_the_promises_that_were_made_ahead_of_it(tmp_path: Path) -> None:
    (tmp_path / "releases.txt").write_text("v9 9.0.0\n")
    (tmp_path / "promises.txt").write_text("file | Node | key mac | next\n")
    assert promises_up_to("v9", tmp_path) == set()
    add_release(tmp_path, "v10", "10.0.0", node("key mac"))
    assert promises_up_to("v10", tmp_path) == node("key mac")
