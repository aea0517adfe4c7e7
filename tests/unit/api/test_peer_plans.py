"""A plan is the same whether the other hosts receive the change or the complete document."""

import json
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from tests.support.api.planning_cluster import PlanningHost, planning_cluster
from tests.support.samples.edited_site import edit_endpoints, site_text
from tests.support.simulation.compiled import allocated
from vswitchctl.api.host_proxy import FORWARDED_REQUEST_HEADERS
from vswitchctl.api.peer_plans import CHANGE_HEADER
from vswitchctl.changes import plan as plan_module
from vswitchctl.changes.refuse_uplinks import list_kernel_uplinks
from vswitchctl.compiler.wiring import compile_tunnel_ends_and_uplinks
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.domains import Vif, VifKey, VmFacts
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.resources import Facts
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.current_hosts import apply_migrations

Cluster = dict[str, PlanningHost]
SITE = site_text(10)
LARGER_SITE = site_text(11)


def cluster_with(text: str) -> Cluster:
    document = load_text(text, "yaml", "old.yaml")
    return planning_cluster(allocated(document.require(), sources=document.sources, home="hv0"))


def file_request(text: str, **query: str) -> PeerRequest:
    headers = {"content-type": "application/yaml"}
    return PeerRequest("/api/v1/topologies:plan", tuple(query.items()), "POST", headers, text.encode())


def compare_plans(cluster: Cluster, request: PeerRequest, expected: tuple[str, ...] = ("change",)) -> Any:
    """Return the plan, which must equal that for the whole document. `expected` lists what hv1 receives."""

    def plan(bodies: tuple[str, ...]) -> Any:
        cluster["hv1"].received = []
        reply = cluster["hv0"].receive(request).json()
        received = cluster["hv1"].received
        assert tuple("change" if CHANGE_HEADER in sent.headers else "document" for sent in received) == bodies
        return reply

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("vswitchctl.api.peer_plans.encode_proposal", lambda *_, **__: None)
        for_document = plan(("document",))
    assert plan(expected) == for_document
    return for_document


@pytest.mark.parametrize("seed", range(4))
def test_random_changes_give_the_same_plan(seed: int) -> None:
    random = Random(seed)
    text = SITE
    for _ in range(15):
        edited = edit_endpoints(text, random)
        text = text if load_text(edited).errors else edited
    plan = compare_plans(cluster_with(SITE), file_request(text, flows=str(seed == 0), impact=str(seed == 1)))
    assert plan["declared"]["changes"]


def test_an_unchanged_file_shows_the_drift_and_the_warnings_of_other_hosts() -> None:
    text = SITE.replace("10.0.1.5/16", "10.0.1.5/24")
    cluster = cluster_with(text)
    vifs = {VifKey("vm1", "52:54:00:aa:00:01"): Vif(mtu=9000, isolated=True)}
    cluster["hv1"].facts = replace(cluster["hv1"].facts, vms=VmFacts(vifs))
    plan = compare_plans(cluster, file_request(text, file="new.yaml"))
    changes = {(change["host"], change["name"], change["source"]) for change in plan["changes"]}
    assert ("hv1", "br-hv1", "new.yaml:20") in changes
    warnings = " ".join(warning for warning in plan["warnings"] if "hv1" in warning.partition(": ")[0])
    assert sum("prefix length /24" in warning for warning in plan["warnings"]) == 1
    assert "'eno1' does not exist" in warnings and "MTU 9000" in warnings


def test_another_host_can_refuse_the_change() -> None:
    cluster = cluster_with(SITE)
    cluster["hv1"].netlink = replace(cluster["hv1"].netlink, namespaces={"vm10": None})
    problem = compare_plans(cluster, file_request(LARGER_SITE), ("change", "document"))
    assert "on host 'hv1': nodes/vm10: a namespace named 'vm10' already exists" in problem["detail"]


def migrate(host: PlanningHost) -> None:
    move = Move(topology="site", node="vm3", host="hv0", to="hv1", base="br-hv0", number=1)
    host.intent = {"site": apply_migrations(host.intent["site"], [move])}


@pytest.mark.parametrize("difference", ["generation", "missing", "database", "migration"])
def test_a_host_with_another_version_receives_the_document(difference: str) -> None:
    cluster = cluster_with(SITE)
    host = cluster["hv1"]
    if difference == "database":
        host.database = "separate"
    elif difference == "migration":
        migrate(host)
    else:
        host.intent = {} if difference == "missing" else {"site": replace(host.intent["site"], generation=2)}
    assert compare_plans(cluster, file_request(LARGER_SITE), ("change", "document"))["changes"]


def test_a_host_behind_a_relay_of_the_same_cluster_receives_only_the_change() -> None:
    cluster = cluster_with(SITE)
    cluster["hv1"].database = "ssl:192.0.2.1:6643"
    assert compare_plans(cluster, file_request(LARGER_SITE))["changes"]
    cluster["hv1"].database = "ssl:192.0.2.99:6643"
    assert compare_plans(cluster, file_request(LARGER_SITE), ("change", "document"))["changes"]


def test_migrated_and_standalone_nodes_and_the_plan_of_one_node() -> None:
    cluster = cluster_with(LARGER_SITE.replace("  vm10:\n", "  vm10:\n    standalone: true\n"))
    for host in cluster.values():
        migrate(host)
    assert compare_plans(cluster, file_request(SITE))["kept"] == ["vm10"]
    assert compare_plans(cluster, PeerRequest("/api/v1/topologies/site/nodes/vm10:plan-delete"))["changes"]


@pytest.fixture(scope="module")
def sent_change() -> tuple[PlanningHost, PeerRequest]:
    cluster = cluster_with(SITE)
    cluster["hv0"].receive(file_request(LARGER_SITE))
    return cluster["hv1"], cluster["hv1"].received[0]


def test_other_hosts_neither_validate_nor_compare_the_topology(
    sent_change: tuple[PlanningHost, PeerRequest], monkeypatch: pytest.MonkeyPatch
) -> None:
    host, request = sent_change
    assert list(json.loads(request.content)["change_set"]["entities"]["nodes"]) == ["vm10"]
    monkeypatch.delattr(type(host.planner), "prepare")
    monkeypatch.delattr(plan_module, "validation_warnings")
    monkeypatch.delattr(plan_module, "declared_plan")
    assert host.receive(request, sender="hv0").status_code == 200


def test_only_another_host_may_skip_validation(sent_change: tuple[PlanningHost, PeerRequest]) -> None:
    host, request = sent_change
    assert host.receive(request).status_code == 403
    forwarded = {name: value for name, value in request.headers.items() if name in FORWARDED_REQUEST_HEADERS}
    assert host.receive(replace(request, headers=forwarded), sender="hv0").status_code == 422


@pytest.mark.parametrize(
    "fault",
    [
        {"entities": None},
        {"entities": {"name": {}}},
        {"entities": {"nodes": []}},
        {"entities": {"nodes": {"a b": None}}},
        {"entities": {"nodes": {"a": {"kind": "toaster"}}}},
        {"entities": {"links": {"a": 7}}},
        {"order": {"nodes": ["vm1"]}},
        {"order": {"nodes": "vm1"}},
        {"order": {"expect": []}},
        {"settings": {"nodes": {}}},
        {"settings": {"name": "other"}},
        {"sources": {"topology": 1}},
        {"unknown": {}},
    ],
)
def test_a_malformed_change_is_refused(
    sent_change: tuple[PlanningHost, PeerRequest], fault: dict[str, Any]
) -> None:
    host, request = sent_change
    body = json.loads(request.content)
    body["change_set"] |= fault
    for content in (body, fault):
        problem = host.receive(replace(request, content=json.dumps(content).encode()), sender="hv0").json()
        assert problem["status"] == 400 and "is malformed" in problem["detail"]


@pytest.mark.parametrize("kernel", [False, True])
def test_the_checked_uplinks_are_the_uplinks_of_the_compiler(kernel: bool) -> None:
    topology = load_text(SITE.replace("eno1", "[eno1, eno2]")).require()
    facts = Facts(host="hv1", system_datapath=kernel)
    uplinks = list_kernel_uplinks(local_part(topology, "hv1", ""), facts)
    assert uplinks == compile_tunnel_ends_and_uplinks(topology, facts, "")[1] and len(uplinks) == 2 * kernel
