"""The declared dependencies, and their locks as scripts/lock writes them."""

import ast
import re
import sys
import tomllib
from importlib.metadata import distributions, packages_distributions

import pytest
from packaging.markers import Marker
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.paths import ROOT

RUNNING, TESTING = "requirements.txt", "requirements/test.txt"
PACKAGES = {"vswitchctl", "openflow_apps"}
PIN = re.compile(r"(?P<name>[a-z0-9][a-z0-9._-]*)==(?P<version>\S+)(?: ; (?P<marker>[^\\]+))? \\")
HASH = re.compile(r" {4}--hash=sha256:[0-9a-f]{64}( \\)?")


def pins(file: str) -> dict[str, str]:
    """Return the locked versions for this machine."""
    found = [match for line in (ROOT / file).read_text().splitlines() if (match := PIN.fullmatch(line))]
    return {
        canonicalize_name(pin["name"]): pin["version"]
        for pin in found
        if not pin["marker"] or Marker(pin["marker"]).evaluate()
    }


def test_the_lock_pins_by_hash_and_names_no_index_and_no_path() -> None:
    """Each line is a comment, a pin or a hash; nothing says where packages come from."""
    for path in (ROOT / RUNNING, *ROOT.glob("requirements/*.txt")):
        lines = [line for line in path.read_text().splitlines() if line and not line.lstrip().startswith("#")]
        assert lines, path.name
        other = [line for line in lines if not (PIN.fullmatch(line) or HASH.fullmatch(line))]
        assert not other, f"{path.name}: {other}"


def test_each_architecture_carries_the_required_python_and_the_same_versions() -> None:
    lines = (ROOT / "requirements/interpreter.lock").read_text().splitlines()
    versions = {"amd64": {}, "arm64": {}}
    for line in lines:
        if not line.startswith("#"):
            architecture, name, version, _, checksum = line.split()
            assert re.fullmatch("[0-9a-f]{64}", checksum)
            versions[architecture][name] = version
    assert versions["amd64"] == versions["arm64"]
    assert versions["amd64"]["python"].startswith((ROOT / ".python-version").read_text().strip() + ".")


def declared() -> dict[str, Requirement]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    return {canonicalize_name(one.name): one for one in map(Requirement, project["dependencies"])}


def imported_modules() -> set[str]:
    """Return the top-level modules that the product imports anywhere, even inside a function."""
    modules = set()
    for package in PACKAGES:
        for path in (ROOT / package).rglob("*.py"):
            for node in ast.walk(ast.parse(path.read_text())):
                if isinstance(node, ast.Import):
                    modules.update(alias.name for alias in node.names)
                elif isinstance(node, ast.ImportFrom) and not node.level:
                    modules.add(node.module)
    return {module.partition(".")[0] for module in modules}


@pytest.mark.ci  # It is too slow for the quick tier.
def test_the_declared_libraries_are_the_imported_ones() -> None:
    providers = packages_distributions()
    imported = set()
    for module in imported_modules() - sys.stdlib_module_names - PACKAGES:
        imported.update(map(canonicalize_name, providers.get(module, [module])))
    assert imported == declared().keys()


def test_each_library_has_a_lower_and_an_upper_bound() -> None:
    """scripts/library-versions needs the lower bound. pyproject.toml has the reasons for the exceptions."""
    for name, requirement in declared().items():
        expected = {">="} if name in ("cryptography", "libvirt-python") else {">=", "<"}
        assert {bound.operator for bound in requirement.specifier} == expected, name


def test_every_dependency_is_in_the_lock() -> None:
    """Where this fails, `scripts/lock` was not run after an edit of pyproject.toml."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    wanted = {
        RUNNING: project["dependencies"],
        TESTING: [*project["dependencies"], *project["optional-dependencies"]["test"]],
    }
    for file, requirements in wanted.items():
        locked = pins(file)
        for requirement in map(Requirement, requirements):
            pin = locked.get(canonicalize_name(requirement.name))
            assert pin and requirement.specifier.contains(pin), f"{file}: {requirement}"


@pytest.mark.parametrize("file", [RUNNING, TESTING])
def test_what_a_package_wants_is_in_the_lock(file: str) -> None:
    """Judged by what the installed packages say of themselves; pip refuses a lock that lacks one of these."""
    locked = pins(file)
    installed = {canonicalize_name(package.name): package for package in distributions()}
    absent = {
        f"{requirement}, by {name}"
        for name in locked.keys() & installed.keys()
        for requirement in map(Requirement, installed[name].requires or ())
        if not requirement.marker or requirement.marker.evaluate({"extra": ""})
        if canonicalize_name(requirement.name) not in locked
    }
    assert not absent
    assert len(locked.keys() & installed.keys()) > 50
