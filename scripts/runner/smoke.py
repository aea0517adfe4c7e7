"""Reads the selection of smoke tests from `tests/smoke.toml`."""

import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

from scripts.runner.units import QUICK_FOLDERS, Unit


def quick_units(root: Path) -> set[Unit]:
    """Return a quick unit for each selected file, although a few files have no test in that tier."""
    left_out = tomllib.loads((root / "tests/smoke.toml").read_text())["left_out"]
    units = set()
    for folder in QUICK_FOLDERS:
        for file in (root / "tests" / folder).rglob("test_*.py"):
            path = str(file.relative_to(root))
            if not any(fnmatchcase(path, f"tests/{pattern}") for pattern in left_out):
                units.add(Unit(path, "quick"))
    return units


def packet_units(root: Path) -> set[Unit]:
    files = tomllib.loads((root / "tests/smoke.toml").read_text())["packets"]
    return {Unit(f"tests/{file}", "ci") for file in files.values()}


def smoke_units(root: Path) -> set[Unit]:
    return quick_units(root) | packet_units(root)
