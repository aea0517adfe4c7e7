"""Graph files as drawing programs and other tools save them, given to `validate` as they are."""

import json
import shlex
from pathlib import Path

import networkx as nx
import pytest

from vswitchctl.topology import Document, load, load_networkx, load_text
from vswitchctl.topology.formats.graph_import import import_graph

GRAPHML = (
    '<graphml xmlns="http://graphml.graphdrawing.org/xmlns" xmlns:y="http://www.yworks.com/xml/graphml">'
)
KIND = '<key id="k" for="node" attr.name="kind" attr.type="string"/>'


def graphml(body: str, keys: str = KIND, declaration: str = "") -> str:
    return f'{declaration}{GRAPHML}{keys}<graph edgedefault="undirected">{body}</graph></graphml>'


def node(name: str, inside: str = "") -> str:
    return f'<node id="{name}"><data key="k">bridge</data>{inside}</node>'


def node_link(nodes: list[dict[str, object]], edges: list[dict[str, object]], **graph: object) -> str:
    return json.dumps({"graph": {"name": "drawn", **graph}, "nodes": nodes, "edges": edges})


def bridge(name: object, **attributes: object) -> dict[str, object]:
    return {"id": name, "kind": "bridge", **attributes}


def remedy_works(document: Document, file: Path) -> None:
    """The command that a finding names makes a topology that is valid, of the same file."""
    (finding,) = document.findings
    _, _, command = finding.remedy.partition("convert the file with this command: ")
    program, *words = shlex.split(command)
    assert (program, words[:3], words[3]) == ("vswitchctl", ["import", "graph", str(file)], "--output")
    assert words[4].endswith(".yaml") and words[4] != file.name
    assert import_graph(file).document.topology is not None


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (
            "yed.graphml",
            graphml(
                node(
                    "n0",
                    "<data key='g'><y:ShapeNode><y:NodeLabel> core1 </y:NodeLabel></y:ShapeNode></data>",
                )
            ),
        ),
        ("numbered.json", node_link([bridge(0, label="core1"), bridge(1, label="core2")], [])),
    ],
)
def test_drawn_labels_that_are_no_names_are_a_warning(tmp_path: Path, name: str, text: str) -> None:
    path = tmp_path / name
    path.write_text(text)
    document = load(path)
    assert set(document.require().nodes) <= {"n0", "0", "1"}, "files that were valid keep their meaning"
    assert "the label 'core1' gets the name" in document.findings[0].message
    remedy_works(document, path)
    assert "core1" in import_graph(path).document.require().nodes


def test_labels_beside_names_that_a_person_gave_are_no_warning() -> None:
    assert load_text(node_link([bridge("core1", label="in the hall")], []), "json").findings == ()


def test_weights_that_differ_are_a_warning(tmp_path: Path) -> None:
    nodes = [bridge("a"), bridge("b"), bridge("c")]
    edges: list[dict[str, object]] = [
        {"source": "a", "target": "b", "weight": 100},
        {"source": "b", "target": "c", "weight": 1},
    ]
    path = tmp_path / "weights.json"
    path.write_text(node_link(nodes, edges))
    document = load(path)
    assert [link.cost for link in document.require().links] == [1, 1]
    assert "weights, but weights are ignored" in document.findings[0].message
    remedy_works(document, path)
    assert [link.cost for link in import_graph(path).document.require().links] == [100, 1]
    same = [{**edge, "weight": 2.0} for edge in edges]
    assert load_text(node_link(nodes, same), "json").findings == ()
    costs = [{**edge, "cost": 5} for edge in edges]
    assert load_text(node_link(nodes, costs), "json").findings == ()


def test_a_graph_without_kinds_is_one_finding(tmp_path: Path) -> None:
    keys = "".join(f'<key id="a{n}" for="node" attr.name="Column {n}"/>' for n in range(9))
    data = "".join(f'<data key="a{n}">x</data>' for n in range(9))
    path = tmp_path / "survey (1).graphml"
    path.write_text(graphml("".join(f'<node id="{n}">{data}</node>' for n in range(50)), keys))
    document = load(path)
    assert document.topology is None
    assert "no node has a valid 'kind'" in document.errors[0].message
    remedy_works(document, path)


def test_formats_that_only_the_import_reads_are_refused_with_its_command(tmp_path: Path) -> None:
    path = tmp_path / "ring.gml"
    path.write_text("graph [ node [ id 1 ] ]")
    remedy_works(load(path), path)


@pytest.mark.parametrize("node", [{"id": "{}", "kind": "router"}, {"name": "{}"}])
def test_kinds_and_ids_of_other_programs_are_one_finding(tmp_path: Path, node: dict[str, str]) -> None:
    nodes = [{key: value.format(n) for key, value in node.items()} for n in range(50)]
    path = tmp_path / "drawn.json"
    path.write_text(json.dumps({"nodes": nodes, "links": [{"source": 0, "target": 1}]}))
    remedy_works(load(path), path)


def test_a_kind_that_is_nearly_one_is_a_slip() -> None:
    (error,) = load_text(node_link([{"id": "a", "kind": "brigde"}], []), "json").errors
    assert error.remedy == "did you mean 'bridge'?"


def test_oversized_attributes_are_one_finding_and_slips_one_for_each_key() -> None:
    nodes = [
        bridge(f"br{n}", Country="Utopia" * 200, Latitude=[1.5] * 300, datapth="system") for n in range(20)
    ]
    foreign, slip = sorted(load_text(node_link(nodes, []), "json").errors, key=lambda found: found.path)
    assert "'Country', 'Latitude'" in foreign.message
    assert (slip.message, slip.remedy) == ("unknown key 'datapth' in 20 nodes", "did you mean 'datapath'?")


def test_columns_of_gephi_are_left_alone() -> None:
    columns = ("Degree", "Weighted In-Degree", "Modularity Class", "Closeness Centrality", "PageRank")
    nodes = [bridge(name, **dict.fromkeys(columns, 1)) for name in ("a", "b")]
    edge: dict[str, object] = {"source": "a", "target": "b", "Edge Id": 7, "Edge Label": "10G", "weight": 1.0}
    assert load_text(node_link(nodes, [edge]), "json").findings == ()


def test_a_second_link_that_says_the_same_is_left_out_with_a_warning() -> None:
    nodes = [bridge("a"), bridge("b")]
    edge: dict[str, object] = {"source": "a", "target": "b"}
    document = load_text(node_link(nodes, [edge, {**edge, "key": 1}, {"source": "b", "target": "a"}]), "json")
    assert len(document.require().links) == 1
    (warning,) = document.warnings
    assert (
        "the duplicate link between two nodes ('a' and 'b') is ignored, because the file already "
        "contains an identical link (in total, 2 duplicate links are ignored)"
    ) in warning.message
    assert load_text(node_link(nodes, [edge, {**edge, "cost": 5}]), "json").errors, "which one is meant?"


def test_graphml_by_networkx_to_json_is_the_same_topology(tmp_path: Path) -> None:
    keys = KIND + '<key id="d" for="node" attr.name="datapath" attr.type="string">'
    keys += "<default>netdev</default></key>"
    keys += '<key id="n" for="node" attr.name="name" attr.type="string"/>'
    path = tmp_path / "drawn.graphml"
    path.write_text(graphml(node("n0", '<data key="n">core1</data>') + node("n1"), keys))
    wanted = load(path).require()
    assert {name: bridge.datapath for name, bridge in wanted.nodes.items()} == {
        "core1": "netdev",
        "n1": "netdev",
    }
    graph = nx.read_graphml(path)
    graph.graph["name"] = "drawn"
    assert load_networkx(graph).require() == wanted
    assert load_text(json.dumps(nx.node_link_data(graph, edges="edges")), "json").require() == wanted


def test_boxes_of_yed_are_drawing() -> None:
    inner = node("n0::n0") + node("n0::n1")
    group = f'<node id="n0" yfiles.foldertype="group"><graph edgedefault="directed">{inner}</graph></node>'
    document = load_text(graphml(group + '<edge source="n0::n0" target="n0::n1"/>'), "graphml")
    assert (list(document.require().nodes), document.findings) == (["n0.n0", "n0.n1"], ())
    outside = group + node("n1") + '<edge source="n1" target="n0"/>'
    (error,) = load_text(graphml(outside), "graphml").errors
    assert (
        "an edge of the graph must end at a node, but this edge ends at the group box 'n0'" in error.message
    )


def test_ports_of_graphml_name_interfaces() -> None:
    keys = KIND + "".join(
        f'<key id="{key}" for="node" attr.name="{key}"/>' for key in ("tenant", "interfaces")
    )
    interfaces = '{"eth0": {"network": "lan"}, "eth1": {"network": "lan"}}'
    host = (
        '<node id="web"><port name="eth1"/><data key="k">namespace</data><data key="tenant">red</data>'
        f'<data key="interfaces">{interfaces}</data></node>'
    )
    edge = '<edge source="web" sourceport="eth1" target="a" targetport="p0"/>'
    topology = load_text(graphml(node("a", '<port name="p0"/>') + host + edge, keys), "graphml").require()
    assert topology.links[0].ends == ("web:eth1", "a")


@pytest.mark.parametrize("encoding", ["iso-8859-1", "windows-1252", "windows-1250", "utf-8", "utf-16"])
def test_xml_is_read_in_the_encoding_that_it_declares(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "drawn.graphml"
    keys = f'{KIND}<key id="d" for="node" attr.name="description" attr.type="string"/>'
    declaration = f'<?xml version="1.0" encoding="{encoding}"?>\n'
    path.write_bytes(graphml(node("a", '<data key="d">Köln</data>'), keys, declaration).encode(encoding))
    assert load(path).require().nodes["a"].description == "Köln"


def test_the_declared_encoding_does_not_apply_to_a_string() -> None:
    keys = f'{KIND}<key id="d" for="node" attr.name="description" attr.type="string"/>'
    text = graphml(
        node("a", '<data key="d">Köln</data>'), keys, '<?xml version="1.0" encoding="ISO-8859-1"?>'
    )
    assert load_text(text, "graphml").require().nodes["a"].description == "Köln"


@pytest.mark.parametrize(
    ("declared", "actual"),
    [
        ("idna", "latin-1"),
        ("klingon", "latin-1"),
        ("shift_jis", "latin-1"),
        ("utf-8", "latin-1"),
        ("utf-8", "utf-16"),
    ],
)
def test_an_error_names_the_encoding_as_its_cause(tmp_path: Path, declared: str, actual: str) -> None:
    path = tmp_path / "drawn.graphml"
    path.write_bytes(f'<?xml version="1.0" encoding="{declared}"?><!-- ö -->'.encode(actual))
    (error,) = load(path).errors
    assert "save the file as UTF-8, and declare that encoding" in str(error)


@pytest.mark.parametrize(
    ("program", "text"),
    [
        ("containerlab", "name: lab\ntopology:\n  nodes: {r1: {kind: linux}}\n"),
        ("netlab", "defaults.device: eos\nnodes: [r1, r2]\nlinks: [r1-r2]\n"),
        ("netlab", "nodes: {r1: , r2: }\nlinks:\n- r1:\n  r2:\n"),
    ],
)
def test_a_lab_file_is_called_by_its_program(tmp_path: Path, program: str, text: str) -> None:
    path = tmp_path / "lab.yaml"
    path.write_text(text)
    document = load(path)
    assert f"the file was written for the program {program}" in document.errors[0].message
    remedy_works(document, path)


@pytest.mark.parametrize(
    ("program", "data"),
    [
        (
            "MiniEdit",
            {
                "application": {"startCLI": "0"},
                "controllers": [],
                "hosts": [{"number": "1", "opts": {"hostname": "h1"}, "x": "1.0", "y": "2.0"}],
                "links": [{"src": "h1", "dest": "s1", "opts": {}}],
                "switches": [{"number": "1", "opts": {"hostname": "s1"}, "x": "1.0", "y": "2.0"}],
                "version": "2",
            },
        ),
        (
            "GNS3",
            {
                "auto_close": True,
                "name": "lab",
                "project_id": "6b7f3a0e-6f0c-4a51-9f5c-0d1c2b3a4f5e",
                "revision": 9,
                "topology": {"computes": [], "drawings": [], "links": [], "nodes": [{"node_id": "1"}]},
                "type": "topology",
                "version": "2.2.0",
            },
        ),
    ],
)
def test_a_file_that_no_command_reads_is_called_by_its_program(
    tmp_path: Path, program: str, data: dict[str, object]
) -> None:
    path = tmp_path / "lab.json"
    path.write_text(json.dumps(data))
    (finding,) = load(path).findings
    assert (
        finding.message == f"the file was written for the program {program}, and is not a vswitchctl topology"
    )
    assert "import" not in finding.remedy
    (finding,) = import_graph(path).document.findings
    assert f"cannot import files in the {program} format" in finding.message
