"""A running topology that is read back and applied again stays as it is."""

import pytest

from tests.support.samples.changed_shop import stored
from tests.support.samples.named_vms import member
from tests.support.samples.prepared import errors_of
from vswitchctl.changes.requests import DocumentRequest, NodeRequest
from vswitchctl.model.document.node_change import node_document
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.formats import networkx_io
from vswitchctl.topology.formats.networkx_io import applied_graph, dump_yaml, load_networkx
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.current_hosts import apply_migrations

SITE = """\
name: site
hosts: [hv1, hv2]
networks:
  web: {subnets: 10.1.0.0/24, range: 10.1.0.2-10.1.0.99, libvirt: true, portgroups: {default: {acls: closed}}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  rack: {kind: lan, interface: eno1, trunk: {web: 101}, hosts: all}
  db1: {kind: vm, domain: db1, bridge: br-hv1, interfaces: {'52:54:00:00:00:07': {network: web}}}
"""


def running(text=SITE):
    """Return the declared topology, and the stored one after web1 has joined and db1 has migrated."""
    declared = stored(text)
    joined = with_joined_nics(declared, (member(5, "web1")._replace(host="hv1"),))
    return declared.topology, apply_migrations(joined, [Move("hv1", "site", "db1", 1, "hv2", "br-hv1")])


@pytest.mark.parametrize("addresses", ["", "addresses: {web1: 10.1.0.5}, "])
@pytest.mark.parametrize(
    "load",
    [
        load_networkx,
        lambda graph: load_networkx(networkx_io.flatten_attributes(graph)),
        lambda graph: load_text(networkx_io.graph_as_graphml(graph), "graphml", "site.graphml"),
        lambda graph: load_text(networkx_io.graph_as_node_link(graph), "json", "site.json"),
    ],
    ids=["networkx", "flat", "graphml", "node-link"],
)
def test_the_graph_shows_what_runs_and_loads_as_what_is_declared(load, addresses):
    declared, now = running(SITE.replace("libvirt:", f"{addresses}libvirt:"))
    graph = applied_graph(declared, now.topology)
    assert [name for name, joined in graph.nodes(data="joined") if joined] == ["web1"]
    assert list(graph["web1"]) == ["br-hv1"]
    assert [bridge for *_, bridge in graph.edges("db1", data="migrated_to")] == ["br-hv2"]
    document = load(graph)
    assert (document.findings, document.topology) == ((), declared)


def test_an_edit_of_a_joined_vm_is_refused_instead_of_being_ignored():
    declared, now = running()
    graph = applied_graph(declared, now.topology)
    (interface,) = graph.nodes["web1"]["interfaces"].values()
    interface["acls"] = []
    (error,) = load_networkx(graph).errors
    assert "'web1' has joined through libvirt" in error.message


def test_an_unmarked_copy_of_a_joined_vm_is_refused_unless_it_is_declared_on_purpose():
    _, now = running()

    def file(text):
        return DocumentRequest(TopologyDocument(topology=load_text(text).require()))

    copy = dump_yaml(now.topology)
    for request in (file(copy), NodeRequest("site", "web1", node_document(now.topology, "web1"))):
        (error,) = errors_of(request, now)
        assert "out of its port group" in error.message
    assert errors_of(file(copy.replace("description: domain 'web1'", "description: mine")), now) == []
