"""An index that is extended by appended nodes and links equals the index that is built from all of them."""

from __future__ import annotations

from random import Random

import pytest

from tests.support.call_counts import calls_of
from tests.support.paths import ROOT
from tests.support.samples.acl_lan import lan
from tests.support.samples.rich_topology import RICH
from tests.support.simulation.changing_site import ChangingSite
from vswitchctl.compiler.vm_nics import _vm_nodes
from vswitchctl.intent.topologies.allocation import _resources_of_nodes
from vswitchctl.model.derived import DerivedCache, derived_index
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.placement import _linked_nodes
from vswitchctl.model.topology import Topology
from vswitchctl.reconcile.bridge_holders import interfaces_by_link
from vswitchctl.topology.change_set import _name_links
from vswitchctl.topology.dangling_references import _nodes_by_bridge, _references_of_nodes
from vswitchctl.topology.queries.current_hosts import find_declared_switches
from vswitchctl.topology.queries.number_holders import filtered_interfaces, interface_holders

INDEXES = (
    _linked_nodes,
    _name_links,
    _nodes_by_bridge,
    _references_of_nodes,
    _resources_of_nodes,
    _vm_nodes,
    filtered_interfaces,
    find_declared_switches,
    index_nodes,
    interface_holders,
    interfaces_by_link,
)


@derived_index("nodes")
def batches(_, appended):
    return [*(appended.earlier or []), [name for name, _ in appended.entries]]


def edit(entries: list, unused: list, random: Random) -> None:
    """Append entries most of the time, and otherwise remove one or move one."""
    if unused and random.random() < 0.6:
        entries += [unused.pop() for _ in range(min(len(unused), random.randint(1, 3)))]
    elif entries:
        entry = entries.pop(random.choice([-1, random.randrange(len(entries))]))
        target = random.choice([entries, unused])
        target.insert(random.randint(0, len(target)), entry)


def test_every_index_is_compared():
    sources = (path.read_text() for path in (ROOT / "vswitchctl").rglob("*.py"))
    assert sum(text.count("\n@derived_index(") for text in sources) == len(INDEXES)


@pytest.mark.parametrize("seed", range(6))
def test_random_edits_give_the_indexes_of_an_empty_cache(seed):
    random = Random(seed)
    whole = Topology.model_validate(RICH) if seed % 2 else ChangingSite(3, 16).topology()
    nodes, links, unused_nodes, unused_links = [], [], list(whole.nodes.items()), list(whole.links)
    results = []
    for _ in range(40):
        edit(nodes, unused_nodes, random)
        edit(links, unused_links, random)
        if len(nodes) > 1 and random.random() < 0.2:  # Two names swap their nodes, with all keys.
            first, second = random.sample(range(len(nodes)), 2)
            (a, node_a), (b, node_b) = nodes[first], nodes[second]
            nodes[first], nodes[second] = (a, node_b), (b, node_a)
        name = "renamed" if random.random() < 0.1 else whole.name
        version = whole.model_copy(update={"name": name, "nodes": dict(nodes), "links": tuple(links)})
        alone = version.model_copy()
        alone.use_derived_cache(DerivedCache())
        results += [(index(version), index(alone)) for index in INDEXES]
    # The late comparison also shows that no result was modified, and the text includes the order of keys.
    for extended, complete in results:
        assert repr(extended) == repr(complete)


def test_only_appended_entries_are_visited():
    topology = lan({})
    br, e0, e1, e2 = topology.nodes.items()

    def with_nodes(*nodes):
        return batches(topology.model_copy(update={"nodes": dict(nodes)}))

    assert with_nodes(br, e0) == [["br", "e0"]]
    assert with_nodes(br, e0, e1) == [["br", "e0"], ["e1"]]
    assert with_nodes(br, e0, e2) == [["br", "e0"], ["e2"]]
    assert with_nodes(br, ("other", e0[1]), e1) == [["br", "other", "e1"]]


def test_one_more_vm_costs_the_indexes_the_same_on_a_larger_site():
    counts = []
    for vms in 12, 60:
        site = ChangingSite(3, vms)
        for _ in range(2):
            site.places[len(site.places)] = 1
            whole = site.topology()
            before = whole.model_copy(
                update={"nodes": dict(list(whole.nodes.items())[:-1]), "links": whole.links[:-1]}
            )
            for index in INDEXES:
                index(before)
            calls = calls_of(lambda whole=whole: [index(whole) for index in INDEXES])
        counts.append(calls)
    assert counts[0] == counts[1]
