"""No product files import each other in a cycle, not even inside functions or lazily."""

import ast
from collections.abc import Iterator, Mapping

import networkx as nx
import pytest

from tests.support.paths import ROOT


def list_imported_modules(source: str, modules: Mapping[str, str]) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.module and not node.level, f"use an absolute import: {ast.unparse(node)}"
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                yield submodule if submodule in modules else node.module


def find_cycles(modules: Mapping[str, str]) -> list[list[str]]:
    """Return each group of modules that import each other. `modules` maps each name to its source."""
    graph = nx.DiGraph()
    for name, source in modules.items():
        graph.add_edges_from((name, imported) for imported in list_imported_modules(source, modules))
    return [sorted(group) for group in nx.strongly_connected_components(graph) if len(group) > 1]


def test_the_product_has_no_import_cycle() -> None:
    modules = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path.read_text()
        for package in ("vswitchctl", "openflow_apps")
        for path in (ROOT / package).rglob("*.py")
    }
    assert "vswitchctl.cli.main" in modules
    cycles = find_cycles(modules)
    assert not cycles, "\n".join(", ".join(cycle) for cycle in cycles)


@pytest.mark.parametrize("source", ["import p.a", "def f():\n from p import a", "lazy from p.a import A"])
def test_each_kind_of_import_can_close_a_cycle(source: str) -> None:
    assert find_cycles({"p.a": "import p.b", "p.b": source}) == [["p.a", "p.b"]]
