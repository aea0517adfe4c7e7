"""The lock of the dependencies, `requirements*.txt`, as scripts/lock writes it."""

from __future__ import annotations

import re
import tomllib
from importlib.metadata import distributions
from typing import NamedTuple

import pytest
from packaging.markers import Environment, Marker, default_environment
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.paths import ROOT

RUNNING, TESTING = "requirements.txt", "requirements-test.txt"
SUPPORTED = ("3.11", "3.12", "3.13", "3.14")
PIN = re.compile(r"(?P<name>[a-z0-9][a-z0-9._-]*)==(?P<version>\S+)(?: ; (?P<marker>[^\\]+))? \\")
HASH = re.compile(r" {4}--hash=sha256:[0-9a-f]{64}( \\)?")


class Pin(NamedTuple):
    version: str
    marker: Marker | None

    def holds(self, environment: Environment) -> bool:
        return self.marker is None or self.marker.evaluate(dict(environment))


def pins(file: str) -> dict[str, Pin]:
    found = [match for line in (ROOT / file).read_text().splitlines() if (match := PIN.fullmatch(line))]
    return {
        canonicalize_name(pin["name"]): Pin(pin["version"], Marker(pin["marker"]) if pin["marker"] else None)
        for pin in found
    }


def python(version: str) -> Environment:
    """This machine, with another Python."""
    environment = default_environment()
    environment.update(python_version=version, python_full_version=f"{version}.0")
    return environment


def test_the_lock_pins_by_hash_and_names_no_index_and_no_path() -> None:
    """Each line is a comment, a pin or a hash; nothing says where packages come from."""
    for path in ROOT.glob("requirements*.txt"):
        lines = [line for line in path.read_text().splitlines() if line and not line.lstrip().startswith("#")]
        assert lines, path.name
        other = [line for line in lines if not (PIN.fullmatch(line) or HASH.fullmatch(line))]
        assert not other, f"{path.name}: {other}"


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
            assert pin and requirement.specifier.contains(pin.version), f"{file}: {requirement}"


@pytest.mark.parametrize("version", SUPPORTED)
@pytest.mark.parametrize("file", [RUNNING, TESTING])
def test_what_a_package_wants_on_any_supported_python_is_in_the_lock(file: str, version: str) -> None:
    """Judged by what the installed packages say of themselves; pip refuses a lock that lacks one of these."""
    locked, environment = pins(file), python(version)
    installed = {canonicalize_name(package.name): package for package in distributions()}
    absent = {
        f"{requirement}, by {name}"
        for name, pin in locked.items()
        if name in installed and pin.holds(environment)
        for requirement in map(Requirement, installed[name].requires or ())
        if not requirement.marker or requirement.marker.evaluate({**environment, "extra": ""})
        if not (wanted := locked.get(canonicalize_name(requirement.name))) or not wanted.holds(environment)
    }
    assert not absent
    assert len(locked.keys() & installed.keys()) > 50
