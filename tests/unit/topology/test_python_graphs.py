"""The graphs of networkx's generators become topologies, and a Python file runs as under Python."""

import json
import sys
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path

import networkx as nx
import pytest

from vswitchctl.client import Client
from vswitchctl.errors import UserError
from vswitchctl.topology import TopologyBuilder, from_networkx, load, load_networkx, to_networkx
from vswitchctl.topology.formats.graph_import import import_graph

PLAIN = "from vswitchctl.topology import TopologyBuilder\ntopology = TopologyBuilder('shop').bridge('{}')\n"


def grid_with_a_namespace(**keys: object) -> nx.Graph:
    graph = nx.grid_2d_graph(2, 2)
    graph.graph.update(name="A grid", acls={"closed": [{"direction": "in", "action": "deny"}]})
    graph.add_node(("web", 1), kind="namespace", network="lan", ip=ip_interface("10.1.0.1/24"), **keys)
    graph.add_edge(("web", 1), (0, 0), delay="5ms")
    return graph


@pytest.mark.parametrize(
    "graph",
    [
        nx.petersen_graph(),
        nx.grid_2d_graph(3, 3),
        nx.hypercube_graph(3),
        nx.hexagonal_lattice_graph(1, 2),
        nx.complete_bipartite_graph(2, 3),
        nx.karate_club_graph(),
    ],
)
def test_a_generated_graph_keeps_its_shape(graph: nx.Graph) -> None:
    topology = load_networkx(graph).require()
    assert nx.is_isomorphic(nx.Graph(to_networkx(topology)), graph)
    assert from_networkx(to_networkx(topology)) == topology


def test_a_graph_and_its_file_give_the_same_topology(tmp_path: Path) -> None:
    graph = nx.petersen_graph()
    graph.add_node("pc", role="host")
    graph.add_edge("pc", 0, bw=10)
    nx.write_graphml(graph, tmp_path / "graph.graphml")
    with pytest.warns(UserWarning, match="'bw' is kept, but does not affect"):
        assert from_networkx(graph) == import_graph(tmp_path / "graph.graphml").document.require()


def test_endpoints_can_be_added_to_a_generated_graph() -> None:
    document = load_networkx(grid_with_a_namespace(acls=["closed"]))
    topology = document.require()
    assert (topology.name, list(topology.nodes)) == ("A-grid", ["0-0", "0-1", "1-0", "1-1", "web-1"])
    interface = topology.endpoints()["web-1:eth0"]
    assert (interface.ip, interface.acls) == (("10.1.0.1/24",), ("closed",))
    messages = [warning.message.partition(";")[0] for warning in document.warnings]
    assert "the attribute 'delay' is kept, but does not affect the network" in messages
    assert "made bridges of 4 vertices without a kind" in messages


def test_the_words_of_mininet_get_their_counterparts() -> None:
    graph = grid_with_a_namespace()
    graph.edges[(0, 0), (0, 1)]["port1"] = 3
    assert "'ofports'" in load_networkx(graph).errors[0].remedy
    graph = grid_with_a_namespace()
    graph.add_node("h1", kind="host")
    assert "write 'namespace'" in load_networkx(graph).errors[0].remedy


def test_only_an_attribute_that_is_almost_a_key_is_an_error() -> None:
    graph = grid_with_a_namespace()
    graph.edges[(0, 0), (0, 1)]["cots"] = 3
    document = load_networkx(graph)
    assert not document.errors
    assert any("cots" in warning.message for warning in document.warnings)
    graph.edges[(0, 0), (0, 1)]["costs"] = 3
    assert [error.remedy for error in load_networkx(graph).errors] == ["did you mean 'cost'?"]


def test_a_misspelt_or_misplaced_acl_is_never_dropped() -> None:
    assert "'acls'" in load_networkx(grid_with_a_namespace(acl="closed")).errors[0].remedy
    on_edge = grid_with_a_namespace()
    on_edge.edges[("web", 1), (0, 0)]["acls"] = "closed"
    assert "'acls'" in load_networkx(on_edge).errors[0].message
    without_kinds = nx.path_graph(2)
    without_kinds.nodes[0].update(role="host", acls="closed")
    assert "'kind'" in load_networkx(without_kinds).errors[0].message


@pytest.mark.parametrize(
    "key", ["tenant", "tennant", "networks", "expect", "ip", "acl", "port_security", "qos"]
)
def test_a_graph_without_kinds_never_loses_a_setting(key: str) -> None:
    for place in range(3):
        graph = nx.path_graph(2)
        (graph.graph, graph.nodes[0], graph.edges[0, 1])[place][key] = "red"
        (error,) = load_networkx(graph).errors
        assert error.message.endswith(f"would be lost: '{key}'")
        assert "'namespace'" in error.remedy


def test_an_import_says_which_protection_it_drops(tmp_path: Path) -> None:
    graph = nx.path_graph(2)
    graph.nodes[0].update(type="host", tenant="red")
    nx.write_graphml(graph, tmp_path / "graph.graphml")
    assert (
        "lacks the protection that the attribute 'tenant'"
        in import_graph(tmp_path / "graph.graphml").notes[-1]
    )


@pytest.mark.parametrize("key", ["port_security", "qos", "allowed"])
def test_a_key_of_an_interface_is_refused_on_its_vertex(key: str) -> None:
    (error,) = load_networkx(grid_with_a_namespace(**{key: False})).errors
    assert error.path == f"nodes.web-1.{key}"
    assert "'interfaces'" in error.remedy


def test_a_misspelt_protection_is_refused_wherever_it_is() -> None:
    assert load_networkx(grid_with_a_namespace(acl="no")).errors[0].path == "nodes.web-1.acl"
    assert load_networkx(grid_with_a_namespace(portsecurity=True)).errors
    on_edge = grid_with_a_namespace()
    on_edge.edges[("web", 1), (0, 0)]["acl"] = "closed"
    assert "'acl'" in load_networkx(on_edge).errors[0].message


@pytest.mark.parametrize("graph_type", [nx.Graph, nx.MultiGraph, nx.MultiDiGraph])
@pytest.mark.parametrize("vertices", [(0, 1, 2.5), ((0, 0), ("leaf", 1), (("a", 1), 2))])
def test_a_saved_graph_means_the_same(tmp_path: Path, graph_type: type[nx.Graph], vertices: tuple) -> None:
    a, b, c = vertices
    graph = graph_type([(a, b), (a, b), (b, a), (b, c)], name="saved")
    nx.set_node_attributes(graph, "bridge", "kind")
    wanted = load_networkx(graph).require()
    assert len(wanted.links) == {nx.Graph: 2, nx.MultiGraph: 4, nx.MultiDiGraph: 3}[graph_type]
    nx.write_graphml(graph, tmp_path / "saved.graphml")
    (tmp_path / "saved.json").write_text(json.dumps(nx.node_link_data(graph, edges="edges")))
    for path in tmp_path.iterdir():
        assert load(path).require() == wanted
    nx.write_gexf(graph, tmp_path / "saved.gexf")
    nx.write_gml(graph, tmp_path / "saved.gml", stringizer=str)
    (tmp_path / "cytoscape.json").write_text(json.dumps(nx.cytoscape_data(graph)))
    for path in tmp_path.iterdir():
        imported = import_graph(path).document.require()
        assert (list(imported.nodes), imported.links) == (list(wanted.nodes), wanted.links), path.name


def test_an_edit_that_ends_overrides_is_never_silent(tmp_path: Path) -> None:
    exported = to_networkx(load_networkx(grid_with_a_namespace()).require())
    assert load_networkx(exported).findings == ()
    swapped = nx.relabel_nodes(exported, {"0-0": "1-1", "1-1": "0-0"})
    renamed = nx.relabel_nodes(exported, {"0-0": "core"})
    other_interface = exported.copy()
    nx.set_edge_attributes(other_interface, "eth1", "interface")
    with pytest.warns(UserWarning, match="has the attribute 'ends'"):
        from_networkx(swapped)
    with Client(socket=tmp_path / "api.sock") as client:
        for graph in (swapped, renamed, other_interface):
            with pytest.raises(UserError, match="has the attribute 'ends'"):
                client.apply(graph)
    for *_, edge in renamed.edges(data=True):
        del edge["ends"]
    assert {"web-1:eth0", "core"} in [set(link.ends) for link in from_networkx(renamed).links]


def test_the_client_names_an_invalid_argument(tmp_path: Path) -> None:
    with Client(socket=tmp_path / "api.sock") as client:
        with pytest.raises(UserError, match=r"'protocol' is invalid.*'tcp'"):
            client.trace("a", "b", protocol="TCP")
        for call in (client.graph, client.destroy, client.verify):
            with pytest.raises(UserError, match="'' is not a valid name"):
                call("")


def test_two_vertices_with_one_name_are_not_merged() -> None:
    assert "two vertices" in load_networkx(nx.Graph([((0, 1), "0-1")])).errors[0].message


def test_the_builder_takes_ipaddress_objects() -> None:
    subnets = [ip_network("10.1.0.0/24"), ip_network("2001:db8::/126")]
    builder = TopologyBuilder("shop").bridge("br0")
    builder.network("lan", subnets=subnets, gateway=ip_address("10.1.0.1")).router("r", networks=["lan"])
    network = builder.build().networks["lan"]
    assert (network.subnets, network.gateway) == (("10.1.0.0/24", "2001:db8::/126"), ("10.1.0.1",))


def test_each_file_imports_its_own_neighbours(tmp_path: Path) -> None:
    search_path = list(sys.path)
    for name in ("br1", "br2"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "shared_part.py").write_text(PLAIN.format(name))
        (tmp_path / name / "shop.py").write_text("from shared_part import topology")
        assert list(load(tmp_path / name / "shop.py", run_python=True).require().nodes) == [name]
    assert sys.path == search_path


def test_a_file_gets_no_arguments_and_prints_to_standard_error(tmp_path: Path, capfd, monkeypatch) -> None:
    monkeypatch.setattr(sys, "argv", ["vswitchctl", "plan", "--json"])
    program = "import argparse, os\nargparse.ArgumentParser().parse_args()\nprint('a')\nos.system('echo b')\n"
    (tmp_path / "shop.py").write_text(PLAIN.format("br0") + program)
    assert load(tmp_path / "shop.py", run_python=True).findings == ()
    assert capfd.readouterr() == ("", "a\nb\n")
    assert sys.argv == ["vswitchctl", "plan", "--json"]


def test_a_main_guard_is_skipped_with_a_warning(tmp_path: Path) -> None:
    program = PLAIN.format("br0") + 'if __name__ == "__main__":\n    topology.bridge("br1")\n'
    (tmp_path / "shop.py").write_text(program)
    document = load(tmp_path / "shop.py", run_python=True)
    assert list(document.require().nodes) == ["br0"]
    assert [(warning.line, "__main__" in warning.message) for warning in document.warnings] == [(3, True)]
