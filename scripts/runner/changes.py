"""Finds the units whose inputs have changed since they last ran."""

import functools
import re
import tomllib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, NamedTuple

from scripts.runner.record import Record
from scripts.runner.trees import changed_paths, published_tree, working_tree
from scripts.runner.units import USERSPACE, Unit

SUPPORT_MODULE: Final = re.compile(r"\b(tests\.support[\w.]*)(?: import (\([^)]*\)|.*))?")


class Area(NamedTuple):
    """A part of the source with its tests, from `tests/areas.toml`."""

    name: str
    sources: list[str]
    tests: list[str]
    affects_all: bool

    def contains(self, path: str) -> bool:
        return any(path == source or path.startswith(f"{source}/") for source in self.sources)

    def rank(self, unit: Unit) -> int | None:
        """Return the position of the first pattern that matches the unit, or None if there is none."""
        for position, pattern in enumerate(self.tests):
            if matches(unit, pattern):
                return position
        return None


def matches(unit: Unit, pattern: str) -> bool:
    return fnmatchcase(unit.path, path_pattern(pattern))


def path_pattern(pattern: str) -> str:
    """Expand a pattern of an area, such as `system/nat*` to `tests/system/test_nat*.py`."""
    folder, _, name = pattern.rpartition("/")
    if folder == "scripts":
        return pattern
    return f"tests/{folder}/*test_{name}.py"


def read_areas(root: Path) -> list[Area]:
    tables = tomllib.loads((root / "tests/areas.toml").read_text())
    return [
        Area(name, table["sources"].split(), table["tests"].split(), table.get("affects_all", False))
        for name, table in tables.items()
    ]


def affected_units(units: Sequence[Unit], record: Record, root: Path) -> list[Unit]:
    """Return the affected units in the order of their importance.

    The changed areas and test files take turns by the time that they have had, so a change in an area with
    many tests does not crowd out the others.
    """
    areas = read_areas(root)
    queues: dict[str, list[tuple[int, bool, Unit]]] = defaultdict(list)
    for unit, changed in _changes_of(units, record, root):
        is_second = unit.datapath == USERSPACE  # Users run the kernel datapath.
        for path in changed & _test_code(unit.path, root):
            queues[path].append((0, is_second, unit))
        for area in areas:
            rank = area.rank(unit)
            if rank is not None and any(map(area.contains, changed)):
                queues[area.name].append((rank, is_second, unit))
    turns = []
    for queue in queues.values():
        seconds_so_far = 0.0
        for _, _, unit in sorted(queue):
            turns.append((seconds_so_far, record.cost(unit), unit))
            seconds_so_far += record.cost(unit)
    return list(dict.fromkeys(unit for _, _, unit in sorted(turns)))


def still_passing(units: Sequence[Unit], record: Record, root: Path) -> set[Unit]:
    """Return the units of the full tier that passed last time, and that no edit since then can affect.

    `units` must be all units, because an edit is only harmless if it is known to belong to others. The
    tiers quick and ci are left out, because the areas do not list them all.
    """
    areas = read_areas(root)
    code = {unit.path: _test_code(unit.path, root) for unit in units}
    code_of_some_tests = set().union(*code.values())
    code_of_all_tests = _test_code("tests/conftest.py", root)

    @functools.cache
    def areas_of(path: str) -> list[Area]:
        return [area for area in areas if area.contains(path)]

    def can_affect(path: str, unit: Unit) -> bool:
        if path in code_of_all_tests or path in code[unit.path]:
            return True
        if not areas_of(path):
            return path not in code_of_some_tests
        if all(area.rank(unit) is None for area in areas):
            return True  # Nothing says which sources this unit depends on.
        return any(area.affects_all or area.rank(unit) is not None for area in areas_of(path))

    passed = [unit for unit in units if unit.name in record.latest and record.latest[unit.name].passed]
    kept = set()
    for unit, changed in _changes_of(passed, record, root):
        if unit.tier == "full" and not any(can_affect(path, unit) for path in changed):
            kept.add(unit)
    return kept


def _changes_of(units: Iterable[Unit], record: Record, root: Path) -> Iterator[tuple[Unit, set[str]]]:
    """Yield each unit with the files that differ from its last run.

    For a unit that has never run, these are the unpublished changes and those since the record began.
    """
    now = working_tree(root)

    @functools.cache
    def since(tree: str) -> set[str]:
        return changed_paths(record.tree(tree), now)

    untested = changed_paths(published_tree(root), now)
    if record.results:
        untested |= since(record.results[0].tree)
    for unit in units:
        result = record.latest.get(unit.name)
        yield unit, untested if result is None else since(result.tree)


def _test_code(path: str, root: Path) -> set[str]:
    """Return a test file with its folders' fixtures and data, and all support code that these import."""
    if not path.startswith("tests/"):
        return set()
    found = set()
    waiting = [path, *(str(folder / "conftest.py") for folder in Path(path).parents[:-2])]
    while waiting:
        file = waiting.pop()
        if file not in found:
            found.add(file)
            waiting += _files_used_by(root / file, root)
    return found


@functools.cache
def _files_used_by(file: Path, root: Path) -> list[str]:
    """Return the support modules that a file may import, and the files beside it that it names."""
    if file.suffix != ".py" or not file.exists():
        return []
    text = file.read_text()
    paths = []
    for module, names in SUPPORT_MODULE.findall(text):
        stem = module.replace(".", "/")
        paths.append(f"{stem}.py")
        paths += [f"{stem}/{name}.py" for name in re.findall(r"\w+", names)]
    for name in re.findall(r'"([\w-]+\.\w+)"', text):
        paths.append(str(file.with_name(name).relative_to(root)))
    return paths
