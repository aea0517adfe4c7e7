"""The work that one change causes on a host does not grow with the size of the site."""

import json
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from tests.support.api.planning_cluster import planning_cluster
from tests.support.call_counts import calls_of
from tests.support.samples.prepared import prepared
from tests.support.simulation.changing_site import NETWORKS, ChangingSite
from tests.support.simulation.compiled import allocated
from vswitchctl.changes.requests import NodeRequest
from vswitchctl.compiler import cache, flows
from vswitchctl.compiler.compile import Compiler
from vswitchctl.intent.topologies.allocation import allocate_zones
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.pipeline.app import load_apps

SMALL = (2, 24)
LARGE = (5, 75)
"""The numbers of hosts and VMs. On both sites, hv0 has VMs in every network."""

NEW_VM = 200

Change = Callable[[ChangingSite], None]


def add_local_vm(site: ChangingSite) -> None:
    site.places[NEW_VM] = 0


def add_remote_vm(site: ChangingSite) -> None:
    site.places[NEW_VM] = 1


def add_vm_to_outside_network(site: ChangingSite) -> None:
    site.places[NEW_VM + NETWORKS.index("wan")] = 1


def change_acl(site: ChangingSite) -> None:
    site.port += 1


@contextmanager
def counted_items() -> Iterator[Counter[str]]:
    """Count the steps, the items and the flows that the compiler calculates."""
    counts = Counter[str]()
    store = cache.Cache._store
    build_table = flows._AppCompiler._build_table

    def count_step(self: cache.Cache, value: cache.Value[Any], entry: Any) -> None:
        counts[f"step {value.name}"] += 1
        store(self, value, entry)

    def count_item(function: Callable[..., Any]) -> None:
        counts[f"item {function.__name__}"] += 1

    def count_flows(self: Any, *arguments: Any) -> Any:
        table = build_table(self, *arguments)
        counts[f"flows of {self.name}"] += len(table)
        return table

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache.Cache, "_store", count_step)
        patch.setattr(cache, "refuse_hidden_inputs", count_item)  # `Items` calls it before each calculation.
        patch.setattr(flows._AppCompiler, "_build_table", count_flows)
        yield counts


def count_compiled(size: tuple[int, int], change: Change) -> Counter[str]:
    site = ChangingSite(*size)
    compiler = Compiler(load_apps())
    before, facts = site.inputs()
    compiler.compile({"site": before}, facts)
    change(site)
    stored, facts = site.inputs()
    stored = replace(stored, zones=allocate_zones(stored.topology, before.zones, ()))  # Keep the old zones.
    with counted_items() as counts:
        compiler.compile({"site": stored}, facts)
    return counts


@pytest.mark.parametrize("change", [add_local_vm, add_remote_vm, add_vm_to_outside_network, change_acl])
def test_a_change_compiles_the_same_items_on_a_larger_site(change: Change) -> None:
    counts = count_compiled(SMALL, change)
    assert any(name.startswith("flows") for name in counts)
    assert count_compiled(LARGE, change) == counts


def count_indexed_nodes(size: tuple[int, int]) -> int:
    """Count the steps in which the second of two writes lists the resources of nodes."""
    stored = allocated(ChangingSite(*size).topology(), home="hv0")
    for name in "first", "second":
        node = {"kind": "namespace", "tenant": "t", "interfaces": {"eth0": {"network": "web"}}}
        document = NodeDocument.model_validate({"node": node, "links": [{"ends": [f"{name}:eth0", "br1"]}]})
        request = NodeRequest("site", name, document, is_checked=False)
        calls = calls_of(partial(prepared, request, stored))
        stored = prepared(request, stored)
        # Like the replica, keep the unchanged nodes and create another object for the new one.
        nodes = stored.topology.nodes
        decoded = stored.topology.model_copy(update={"nodes": {**nodes, name: nodes[name].model_copy()}})
        stored = replace(stored, topology=decoded)
    return calls["_node_resources"]


def test_a_write_lists_the_resources_of_only_the_new_nodes() -> None:
    assert count_indexed_nodes(LARGE) == count_indexed_nodes(SMALL) > 0


@pytest.mark.parametrize("size", [(2, 8), (4, 16)])
def test_a_plan_sends_each_host_one_request_with_only_the_changed_entities(size: tuple[int, int]) -> None:
    site = ChangingSite(*size)
    cluster = planning_cluster(allocated(site.topology(), home="hv0"))
    add_remote_vm(site)
    content = TopologyDocument(topology=site.topology()).model_dump_json(exclude_defaults=True).encode()
    headers = {"content-type": "application/json"}
    reply = cluster["hv0"].receive(PeerRequest("/api/v1/topologies:plan", (), "POST", headers, content))
    assert reply.json()["declared"]["changes"]
    for name in cluster.keys() - {"hv0"}:
        (request,) = cluster[name].received
        change = json.loads(request.content)
        entities = change["change_set"]["entities"]
        assert {section: len(changed) for section, changed in entities.items()} == {"nodes": 1, "links": 1}
        assert len(change["zones"]) == 1
