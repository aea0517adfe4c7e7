"""Which graphs of switches are drawn in rows, and in which order."""

from itertools import combinations
from random import Random
from typing import Any

import pytest

from tests.support.fabrics import fabric, fat_tree, leaf_spine_links, ring, ring_links
from vswitchctl.topology.graph.tiers import places_of
from vswitchctl.topology.loading.plain_data import load_data


def rows_of(document: dict[str, Any]) -> list[list[str]]:
    """Return the rows from the bottom up."""
    places = places_of(load_data(document, {}).require())
    rows: dict[int, list[str]] = {}
    for name in sorted(places, key=places.__getitem__):
        rows.setdefault(places[name].tier, []).append(name)
    return list(rows.values())


@pytest.mark.parametrize("seed", range(3))
def test_the_pods_of_a_fat_tree_stay_together_in_any_order_of_the_file(seed: int) -> None:
    document = fat_tree()
    nodes = list(document["nodes"].items())
    Random(seed).shuffle(nodes)
    edge, aggregation, core = rows_of(document | {"nodes": dict(nodes)})
    pods = [name.split("-")[1] for name in edge]
    assert pods[::2] == pods[1::2]
    assert [name[:5] for name in aggregation] == [f"agg-{pod}" for pod in pods]
    assert sorted(core) == ["core-1-1", "core-1-2", "core-2-1", "core-2-2"]


def test_a_leaf_without_endpoints_and_a_link_between_spines_keep_the_rows() -> None:
    links = [*leaf_spine_links(3, 2), ("spine1", "spine2")]
    assert rows_of(fabric(links, ["leaf1", "leaf3"])) == [["leaf1", "leaf2", "leaf3"], ["spine1", "spine2"]]


def test_a_ring_beside_a_fabric_does_not_affect_it() -> None:
    document = fabric([*ring_links(5), *leaf_spine_links(2, 1)], ["s1", "leaf1", "leaf2"])
    assert rows_of(document) == [["leaf1", "leaf2"], ["spine1"]]


@pytest.mark.parametrize(
    "document",
    [
        pytest.param(ring(6), id="ring"),
        pytest.param(fabric(ring_links(6), ["s1", "s4"]), id="ring with two hosts"),
        pytest.param(fabric(combinations("abcde", 2), "ab"), id="full mesh"),
        pytest.param(fabric([("hub", name) for name in "abc"], ["hub"]), id="star with a host in the middle"),
        pytest.param(fabric(leaf_spine_links(2, 3), []), id="no endpoints"),
    ],
)
def test_other_shapes_have_no_rows(document: dict[str, Any]) -> None:
    assert rows_of(document) == []
