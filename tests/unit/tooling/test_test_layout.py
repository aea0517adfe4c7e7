"""Tests share code through `tests/support` only, so that any test file can be changed or moved by itself."""

import ast
from pathlib import Path

from tests.support.paths import ROOT


def imported_names(file):
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{'.' * node.level}{node.module or ''}.{alias.name}" for alias in node.names)


def is_forbidden(name):
    return name.startswith((".", "tests.", "test_", "conftest")) and not name.startswith("tests.support.")


def test_test_code_is_imported_from_the_support_package_only():
    files = [*(ROOT / "tests").rglob("*.py"), *(ROOT / "scripts/bench").rglob("*.py")]
    assert Path(__file__) in files
    forbidden = [(str(file), name) for file in files for name in imported_names(file) if is_forbidden(name)]
    assert forbidden == []
