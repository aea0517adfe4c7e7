"""Topology files by any name that people and programs give them, and from standard input."""

from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine
from vswitchctl.errors import InvalidTopology
from vswitchctl.topology import load
from vswitchctl.topology.loading.policy_file import load_entry

YAML = "name: suffix\nnodes:\n  br1: {kind: bridge}\n"
JSON = '{"name": "suffix", "nodes": {"br1": {"kind": "bridge"}}}'
NODE_LINK = '{"graph": {"name": "suffix"}, "nodes": [{"id": "br1", "kind": "bridge"}], "links": []}'
GRAPHML = """\
<?xml version="1.0" encoding="ISO-8859-1"?>
<graphml><key id="k" for="node" attr.name="kind"/>
<graph><node id="br1"><data key="k">bridge</data></node><!-- fö --></graph></graphml>
"""
TEXTS = {".yaml": YAML, ".yml": YAML, ".json": JSON, ".graphml": GRAPHML}


@pytest.fixture
def cli(tmp_path: Path) -> CommandLine:
    return CommandLine(tmp_path / "none.sock", tmp_path)


@pytest.mark.parametrize("suffix", TEXTS)
def test_suffixes_in_capitals(tmp_path: Path, suffix: str) -> None:
    path = tmp_path / f"suffix{suffix.upper()}"
    path.write_text(TEXTS[suffix])
    assert load(path).require().name == "suffix"


def test_a_program_in_capitals_is_still_run_only_where_it_may(tmp_path: Path) -> None:
    path = tmp_path / "RING.PY"
    path.write_text("topology = 5\n")
    assert (
        "does not accept Python topology files, because it never runs program code"
        in load(path).errors[0].message
    )
    assert "'topology' has the unsupported type 'int'" in load(path, run_python=True).errors[0].message


@pytest.mark.parametrize(
    ("file", "name"),
    [
        ("campus (1).graphml", "campus-1"),
        ("Büro.graphml", "Buro"),
        ("Großes Netz 2026-01.graphml", "Grosses-Netz-2026-01"),
        ("校园.graphml", "graph"),
    ],
)
def test_a_graph_is_named_after_its_file(tmp_path: Path, file: str, name: str) -> None:
    path = tmp_path / file
    path.write_text(GRAPHML)
    assert load(path).require().name == name


@pytest.mark.parametrize(
    "text", [YAML, JSON, NODE_LINK, GRAPHML], ids=["yaml", "json", "node-link", "graphml"]
)
@pytest.mark.parametrize("file", ["-", "/dev/stdin"])
def test_standard_input_is_recognized_by_its_content(cli: CommandLine, file: str, text: str) -> None:
    done = cli.run("convert", file, "--to", "yaml", stdin=text)
    assert (done.code, done.err) == (0, "")
    assert "br1: {kind: bridge}" in done.out


def test_findings_name_standard_input(cli: CommandLine) -> None:
    done = cli.run("validate", "-", stdin="name: web\nnods: {}\n")
    assert (done.code, done.err) == (1, "stdin:2: error: nods: unknown key 'nods'; did you mean 'nodes'?\n")


def test_an_acl_by_any_name(tmp_path: Path) -> None:
    path = tmp_path / "WEB.YAML"
    path.write_text("- {direction: in, action: deny}\n")
    assert load_entry(path, "acls", "web").section == "acls"
    path = path.rename(tmp_path / "web.graphml")
    with pytest.raises(InvalidTopology, match=r"one of the extensions \.yaml, \.yml or \.json"):
        load_entry(path, "acls", "web")


def test_import_graph_writes_a_file_that_validate_takes(cli: CommandLine) -> None:
    cli.write("ring.gml", 'graph [ node [ id 1 label "Nord Süd" ] node [ id 2 ] edge [ source 1 target 2 ] ]')
    done = cli.run("import", "graph", "ring.gml", "--output", "ring.yaml", "--name", "north")
    assert (done.code, done.out) == (0, "")
    assert done.err.startswith("note: renamed 1 node with a duplicate name or an invalid device name ")
    assert cli.run("validate", "--strict", "ring.yaml").out == (
        "ring.yaml: topology 'north' is valid: 0 networks, 2 nodes, 1 link\n"
    )
    assert "Nord-Sud" in cli.run("graph", "ring.yaml").out
    assert cli.run("import", "graph", "ring.yaml", "-o", "ring.yaml").err == (
        "error: the output file ring.yaml would overwrite the graph file that is being imported; give "
        "another file with --output\n"
    )
