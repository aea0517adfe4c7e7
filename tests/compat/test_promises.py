"""What a release has offered goes on working in every later one: names, topology files, stored data.

Each folder beside this file is of the release that it is named after. Adding is free: commands, options,
routes, optional parameters, fields, keys. To take away, rename or require something is not.
"""

from __future__ import annotations

import contextlib
import inspect
import json
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
import typer.main

from tests.support.daemon.stack import PATIENCE
from vswitchctl.api.app import create_app
from vswitchctl.cli.commands import FILES, commands_of
from vswitchctl.cli.main import app
from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.settings import PREFIX, Settings
from vswitchctl.topology.load import load
from vswitchctl.topology.schema import json_schema

RELEASES = sorted(path for path in Path(__file__).parent.iterdir() if path.is_dir() and path.name[0] != "_")

release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)


def read(path: Path) -> Any:
    return json.loads(path.read_text(encoding="utf-8"))


def commands(command: Any, name: str) -> Iterator[tuple[str, Any]]:
    yield name, command
    for below, found in getattr(command, "commands", {}).items():
        yield from commands(found, f"{name} {below}")


@release
def test_commands_take_what_they_took(release: Path) -> None:
    now = {"vswitchctl": typer.main.get_command(app)}
    for file in set(FILES.values()):
        for name, command in commands_of(file).items():
            now |= commands(command, f"vswitchctl {name}")
    for name, promised in read(release / "cli.json").items():
        assert name in now, f"'{name}' is gone"
        there = {param.name: param for param in now[name].params}
        for one in promised:
            param = there[one["name"]]
            assert {*one["opts"], *one["secondary"]} <= {*param.opts, *param.secondary_opts}, name
        arguments = [one["name"] for one in promised if one["kind"] == "argument"]
        assert [param.name for param in now[name].params if param.param_type_name == "argument"][
            : len(arguments)
        ] == arguments, f"{name}: its arguments in another order"
        required = {one["name"] for one in promised if one["required"]}
        assert {param.name for param in now[name].params if param.required} <= required, name


@release
def test_settings_and_metrics_keep_their_names(release: Path) -> None:
    settings = {f"{PREFIX}{name.upper()}" for name in Settings.model_fields}
    assert {*read(release / "settings.json")} <= settings
    kinds = {
        value.name: value.kind
        for found in vars(metric_families).values()
        for value in (found if isinstance(found, tuple) else [found])
        if isinstance(value, metric_families.Family)
    }
    for line in (release / "metrics.types").read_text().splitlines():
        _, _, name, kind = line.split()
        assert kinds.get(name) == kind, line


def members(owner: Any, promised: dict[str, Any], where: str) -> None:
    for name, parameters in promised.items():
        assert (
            hasattr(owner, name)
            or name in getattr(owner, "__annotations__", {})
            or name in getattr(owner, "model_fields", {})
        ), f"{where}.{name} is gone"
        if parameters is not None:
            takes(getattr(owner, name), parameters, f"{where}.{name}")


def takes(function: Any, promised: list[str], where: str) -> None:
    """It has these parameters, and requires no other."""
    now = {
        name: parameter
        for name, parameter in inspect.signature(function).parameters.items()
        if name != "self"
    }
    promised = [name for name in promised if name != "self"]
    if any(parameter.kind is parameter.VAR_KEYWORD for parameter in now.values()):
        return
    assert set(promised) <= now.keys(), f"{where}: {set(promised) - now.keys()} is gone"
    added = {name for name in now.keys() - set(promised) if now[name].default is inspect.Parameter.empty}
    assert not {name for name in added if now[name].kind is not inspect.Parameter.VAR_POSITIONAL}, where


@release
def test_python_names_take_what_they_took(release: Path) -> None:
    for module, names in read(release / "python.json").items():
        now = import_module(module)
        for name, promised in names.items():
            if name.startswith("_") or name in sys.stdlib_module_names:  # not ours, or not public
                continue
            found, where = getattr(now, name, None), f"{module}.{name}"
            assert found is not None, f"{where} is gone"
            if promised.get("class"):
                if promised.get("init") is not None:
                    takes(found, promised["init"], where)
                members(found, promised["members"], where)
            elif "parameters" in promised:
                takes(found, promised["parameters"], where)


def resolved(document: Any, schema: Any) -> Any:
    while "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    return schema


@release
def test_the_api_answers_what_it_answered(release: Path) -> None:
    before, now = read(release / "openapi.json"), create_app(None, None).openapi()  # type: ignore[arg-type]
    for path, calls in before["paths"].items():
        for method, call in calls.items():
            found, where = now["paths"].get(path, {}).get(method), f"{method} {path}"
            assert found is not None, f"{where} is gone"
            known = {(one["in"], one["name"]): one for one in call.get("parameters", [])}
            there = {(one["in"], one["name"]): one for one in found.get("parameters", [])}
            assert known.keys() <= there.keys(), f"{where}: {known.keys() - there.keys()} is gone"
            for key, one in there.items():
                assert not one.get("required") or known.get(key, {}).get("required"), (
                    f"{where} requires {key}"
                )
            assert {code for code in call["responses"] if code < "3"} <= found["responses"].keys(), where
    for name, schema in before["components"]["schemas"].items():
        there = now["components"]["schemas"].get(name)
        assert there is not None, f"schema {name} is gone"
        gone = schema.get("properties", {}).keys() - there.get("properties", {}).keys()
        assert not gone, f"schema {name}: {gone} is gone"


@release
def test_topology_files_keep_their_keys_and_load(release: Path) -> None:
    before, now = read(release / "topology.schema.json"), json_schema()
    assert before["properties"].keys() <= now["properties"].keys()
    assert {*now["required"]} <= {*before["required"]}
    for name, schema in before["$defs"].items():
        there = now["$defs"][name]
        assert schema.get("properties", {}).keys() <= there.get("properties", {}).keys(), name
        assert {*there.get("required", ())} <= {*schema.get("required", ())}, name
    for file in sorted((release / "topologies").iterdir()):
        if not file.name.startswith("__"):
            assert load(file, run_python=True).require(), file.name


@contextlib.contextmanager
def opened(release: Path) -> Iterator[IntentDatabase]:
    """What that release has stored, served by this version."""
    directory = Path(tempfile.mkdtemp(prefix="vc", dir="/tmp"))
    settings = Settings(
        run_dir=directory / "r", state_dir=directory / "s", system_ovs_rundir=directory / "none", host="vm"
    )
    embedded = Embedded(settings)
    try:
        settings.make_directories()
        shutil.copyfile(release / "state" / "intent.db", settings.state_dir / "intent.db")
        embedded.up_intent()
        with contextlib.closing(
            IntentDatabase(settings.private_intent_remote, host="vm", timeout=PATIENCE)
        ) as database:
            yield database
    finally:
        embedded.down()
        shutil.rmtree(directory)


@release
def test_stored_data_opens_whole(release: Path) -> None:
    with opened(release) as database:
        stored = database.read()
        for file in release.glob("show-*.json"):
            said = read(file)
            one = stored[said["document"]["name"]]
            assert one.generation == said["view"]["generation"]
            assert dict(one.tags) == said["tags"]
            document = json.loads(one.topology.model_dump_json(by_alias=True))
            assert said["document"] == common(document, said["document"])
        for file in release.glob("history-*.json"):
            views = read(file)
            found = database.history(views[0]["topology"])
            assert [(one.number, one.kind) for one in found] == [(v["generation"], v["kind"]) for v in views]
        assert len(database.tokens()) == 2


def common(now: Any, before: Any) -> Any:
    """`now` without keys that came since."""
    if isinstance(now, dict) and isinstance(before, dict):
        return {key: common(now[key], before[key]) for key in before if key in now}
    if isinstance(now, list) and isinstance(before, list) and len(now) == len(before):
        return [common(one, other) for one, other in zip(now, before, strict=True)]
    return now


def test_there_is_a_release_to_keep_to() -> None:
    assert [path.name for path in RELEASES if re.fullmatch(r"[0-9a-f]{7}|v[0-9.]+", path.name)]
