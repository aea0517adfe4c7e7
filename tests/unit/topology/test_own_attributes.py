"""A graph keeps the user's own attributes in every format, and a verdict names its vertex or edge."""

import networkx as nx
import pytest

from tests.support.paths import ROOT
from vswitchctl.client import compare
from vswitchctl.errors import InvalidTopology
from vswitchctl.reachability.check import assertion_errors
from vswitchctl.topology import from_networkx, load, load_networkx, to_networkx
from vswitchctl.topology.formats import networkx_io
from vswitchctl.topology.formats.graph_import.conversion import import_graph
from vswitchctl.topology.load import load_text

OWN = {
    "km": 120,
    "share": 1e-05,
    "weight": 2.5,
    "owner's name": 'Zoë "Z"\n\\b',
    "leased": False,
    "code": "007",
    "answer": "no",
    "looks": "[1]",
    "pos": [1.5, -2],
    "deep": {"a": [None]},
}


def pair(**attributes) -> nx.Graph:
    graph = nx.Graph()
    graph.add_nodes_from([("s1", {"kind": "bridge", **attributes}), ("s2", {"kind": "bridge"})])
    graph.add_edges_from([("s1", "s2", attributes)])
    return graph


@pytest.mark.parametrize(
    ("dump", "format"),
    [("dump_yaml", "yaml"), ("dump_json", "json"), ("dump_node_link", "json"), ("dump_graphml", "graphml")],
)
def test_attributes_return_from_each_format(dump, format):
    topology = from_networkx(pair(**OWN, attributes={"costs": 3, "health": "mine", "empty": ""}))
    loaded = load_text(getattr(networkx_io, dump)(topology), format)
    assert (loaded.findings, loaded.topology) == ((), topology)
    graph = to_networkx(loaded.require())
    for element in (graph.nodes["s1"], graph.edges["s1", "s2", 0]):
        assert {key: (element[key], type(element[key])) for key in OWN} == {
            key: (value, type(value)) for key, value in OWN.items()
        }
        assert element["attributes"]["health"] == "mine"


def test_a_graph_without_kinds_keeps_its_attributes_too():
    graph = nx.Graph([("a", "b", {"km": 7, "weight": 3})])
    graph.nodes["a"]["city"] = "Porto"
    document = load_networkx(graph)
    back = to_networkx(document.require())
    assert document.findings == ()
    assert back.nodes["a"]["city"] == "Porto"
    assert back.edges["a", "b", 0].items() >= {"km": 7, "weight": 3, "cost": 3}.items()


@pytest.mark.parametrize("key", ["costs", "tennant", "acls", "attribute"])
def test_a_near_miss_or_a_misplaced_key_is_still_an_error(key):
    assert key in str(load_networkx(pair(**{key: "x"})).errors[0])


@pytest.mark.parametrize("value", ["x" * 1000, object(), float("nan"), "\x1b[2J"])
def test_what_cannot_be_kept_is_reported(value):
    document = load_networkx(pair(km=1, odd=value))
    assert document.require().links[0].attributes == {"km": 1}
    assert "ignored 1 attribute: odd" in str(document.warnings[0])
    with pytest.raises(InvalidTopology, match="attribute"):
        from_networkx(pair(attributes={"odd": value}))


def test_a_delay_is_kept_with_a_warning_that_it_has_no_effect():
    graph = pair()
    graph.edges["s1", "s2"]["delay"] = 5
    document = load_networkx(graph)
    assert document.require().links[0].attributes == {"delay": 5}
    assert "'emulate'" in str(document.warnings[0])


def test_a_changed_attribute_does_not_affect_the_network():
    view = compare(pair(km=1), pair(km=2))
    assert [change.cosmetic for change in view.declared.changes] == [True, True]
    assert not view.may_gain


def test_a_verdict_about_a_python_file_names_the_node_or_the_edge(tmp_path):
    file = tmp_path / "site.py"
    file.write_text("""
import networkx as nx
topology = nx.Graph([("h1", "s1"), ("s1", "h2")], expect={"never": [{"from": "any", "to": "any"}]})
topology.add_node("s1", kind="bridge")
for n in (1, 2):
    topology.add_node(f"h{n}", kind="namespace", network="lan")
""")
    document = load(file, run_python=True)
    (error,) = assertion_errors(document.require(), document.sources)
    assert error.file == str(file)
    assert f"({file} at node h2)" in error.message
    assert document.sources["links/h1:eth0--s1"] == f"{file} at edge h1:eth0--s1"


def test_an_import_puts_a_host_with_an_address_on_each_switch():
    imported = import_graph(ROOT / "docs/tutorials/backbone.gml", hosts=True)
    topology = imported.document.require()
    assert imported.notes == ("added 6 hosts, each named h-BRIDGE",)
    assert imported.document.findings == ()
    assert topology.nodes["Paris"].attributes == {"Latitude": 48.86, "Longitude": 2.35}
    assert topology.networks["lan"].subnets == ("10.1.0.0/16",)
    assert to_networkx(topology).nodes["h-Paris"]["interfaces"]["eth0"]["ip"] == "auto"


def test_an_import_says_that_it_drops_the_addresses_of_containerlab(tmp_path):
    file = tmp_path / "lab.clab.yml"
    file.write_text("""
name: lab
topology:
  nodes:
    h1: {kind: linux, exec: [ip address add 10.0.0.1/24 dev eth1]}
    r1: {kind: srl}
    r2: {kind: srl}
  links: [{endpoints: ["h1:eth1", "r1:e1-1"]}, {endpoints: ["r1:e1-2", "r2:e1-1"]}]
""")
    notes = " ".join(import_graph(file).notes)
    assert "dropped the addresses" in notes and "protection" not in notes
    assert list(import_graph(file, hosts=True).document.require().nodes) == ["h1", "r1", "r2", "h-r2"]
