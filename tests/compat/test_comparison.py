"""The comparison reports each kind of broken promise, and it accepts additions."""

import sys
from collections.abc import Iterable
from inspect import Parameter, Signature
from types import ModuleType
from typing import Any

import pytest
from pydantic import create_model
from typer import Argument, Option, Typer
from typer.main import get_group

from tests.support.promises.comparison import broken_promises, upgrade_notes
from tests.support.promises.interfaces import (
    api_promises,
    command_promises,
    file_promises,
    metric_promises,
    setting_promises,
)
from tests.support.promises.promise_list import Promise
from tests.support.promises.python_names import name_promises
from vswitchctl.diagnostics.telemetry.metric_families import Family


def compare(released: Iterable[Promise], current: Iterable[Promise]) -> list[str]:
    return broken_promises(released, current, [])


def assert_reports(sentences: list[str], expected: str | None) -> None:
    if expected is None:
        assert sentences == []
    else:
        assert expected in "\n".join(sentences)


def cli(name="copy", arguments=("source", "target"), options=("--yes/--no", "-y"), required=False):
    params = [
        Parameter(one, Parameter.KEYWORD_ONLY, default=Argument(""), annotation=str) for one in arguments
    ]
    if options:
        option = Option(... if required else False, *options)
        params.append(Parameter("yes", Parameter.KEYWORD_ONLY, default=option, annotation=bool))

    def command() -> None:
        pass

    command.__signature__ = Signature(params)
    tool = Typer()
    tool.command(name)(command)
    return command_promises("tool", get_group(tool))


def api(path="/vms", method="get", parameters=(("host", False),), status="200", fields=("name",), model="Vm"):
    reply = {"type": "array", "items": {"$ref": f"#/components/schemas/{model}"}}
    operation = {
        "parameters": [{"in": "query", "name": name, "required": required} for name, required in parameters],
        "responses": {status: {"content": {"application/json": {"schema": reply}}}},
    }
    schemas = {model: {"properties": {field: {} for field in fields}}}
    return api_promises({"paths": {path: {method: operation}}, "components": {"schemas": schemas}})


def file(top=("nodes",), keys=("kind", "mtu"), required=("kind",), model="Node"):
    node = {"properties": {key: {} for key in keys}, "required": required}
    nodes = {"additionalProperties": {"$ref": f"#/$defs/{model}"}}
    return file_promises({"properties": dict.fromkeys(top, nodes), "$defs": {model: node}})


def settings(names=("host",)):
    return setting_promises(create_model("Settings", **dict.fromkeys(names, (str, ""))))


def metrics(name="flows", kind="gauge"):
    module = ModuleType("families")
    module.FLOWS = Family(name, kind, (), "")
    return metric_promises(module)


@pytest.mark.parametrize(
    ("interface", "change", "expected"),
    [
        (cli, {"name": "cp"}, "command tool copy: promised 'exists', which no longer holds"),
        (cli, {"options": ()}, "'option --yes'"),
        (cli, {"options": ("--yes/--no",)}, "'option -y'"),
        (cli, {"options": ("--yes", "-y")}, "'option --no'"),
        (cli, {"arguments": ("target", "source")}, "'argument 1 SOURCE'"),
        (cli, {"required": True}, "promised 'requires only []', but it now also requires --yes"),
        (cli, {"arguments": ("source", "target", "mode")}, None),
        (api, {"path": "/guests"}, "route GET /vms: promised 'exists'"),
        (api, {"method": "post"}, "route GET /vms: promised 'exists'"),
        (api, {"parameters": ()}, "'parameter query:host'"),
        (api, {"parameters": [("host", True)]}, "requires query:host"),
        (api, {"parameters": [("host", False), ("tenant", True)]}, "requires query:tenant"),
        (api, {"status": "202"}, "'status 200'"),
        (api, {"fields": ("title",)}, "field GET /vms reply.name: promised 'exists'"),
        (api, {"model": "Guest"}, None),
        (api, {"parameters": [("host", False), ("tenant", False)], "fields": ("name", "state")}, None),
        (file, {"top": ()}, "key topology.nodes: promised 'exists'"),
        (file, {"keys": ("kind",)}, "key topology.nodes.mtu: promised 'exists'"),
        (file, {"model": "Vertex"}, None),
        (file, {"required": ("kind", "mtu")}, "also requires mtu"),
        (file, {"keys": ("kind", "mtu", "mac"), "required": ()}, None),
        (settings, {"names": ("hostname",)}, "setting host: promised 'variable VSWITCHCTL_HOST'"),
        (settings, {"names": ("host", "port")}, None),
        (metrics, {"name": "rules"}, "metric flows: promised 'type gauge'"),
        (metrics, {"kind": "counter"}, "metric flows: promised 'type gauge'"),
    ],
)
def test_only_a_breaking_change_of_an_interface_is_reported(
    interface: Any, change: dict[str, Any], expected: str | None
) -> None:
    assert_reports(compare(interface(), interface(**change)), expected)


def library(**members: Any) -> ModuleType:
    module = ModuleType("released_library")
    module.Builder = type("Builder", (), members)
    return module


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        (None, "python released_library:Builder: promised 'exists'"),
        (ModuleType("released_library"), "python released_library:Builder: promised 'exists'"),
        (library(), "python released_library:Builder.add: promised 'exists'"),
        (library(add=7), "'parameter name'"),
        (library(add=lambda self, name: None), "'parameter mtu'"),
        (library(add=lambda self, name, mtu: None), "also requires mtu"),
        (library(add=lambda self, name, mac, **keys: None), "also requires mac"),
        (
            library(add=lambda self, name, mtu=0: None, __init__=lambda self, site: None),
            "also requires site",
        ),
        (library(add=lambda self, name="", mtu=0, mac="": None), None),
        (library(add=lambda self, name, **keys: None), None),
    ],
)
def test_only_a_breaking_change_of_a_python_module_is_reported(
    monkeypatch: pytest.MonkeyPatch, module: ModuleType | None, expected: str | None
) -> None:
    monkeypatch.setitem(sys.modules, "released_library", library(add=lambda self, name, mtu=0: None))
    released = set(name_promises("released_library", "Builder", {"add"}))
    monkeypatch.setitem(sys.modules, "released_library", module)
    assert_reports(compare(released, ()), expected)


CHANGELOG = """# Changelog

## 2.0.0

### Before you upgrade

#### Scripts

- {}

### New

- `tool copy` has no option `-y`. Write nothing instead.

## 1.0.0

### Before you upgrade

- `tool copy` has no option `-y`. Write nothing instead.
"""


@pytest.mark.parametrize(
    ("interface", "change", "note", "passes"),
    [
        (cli, {"options": ("--yes/--no",)}, "`tool copy -y` is gone. Write\n  `--yes` instead.", True),
        (cli, {"options": ("--yes/--no",)}, "`tool copy -y` is gone.", False),
        (cli, {"options": ("--yes/--no",)}, "`tool move -y` is gone. Write `--yes` instead.", False),
        (cli, {"options": ("--yes/--no",)}, "`tool copy` has changed. Write `--yes` instead.", False),
        (cli, {"name": "cp"}, "`tool copy` is gone. Use `cp`.", True),
        (api, {"path": "/guests"}, "`GET /vms` is gone. Use `/guests`.", True),
        (api, {"parameters": [("host", True)]}, "`/vms` needs `host`. Add it.", True),
        (file, {"top": ()}, "The key `nodes` is gone. Delete it.", True),
        (file, {"keys": ("kind",)}, "The key `nodes` is gone. Delete it.", False),
    ],
)
def test_a_removal_passes_only_with_its_upgrade_step(
    interface: Any, change: dict[str, Any], note: str, passes: bool
) -> None:
    notes = upgrade_notes(CHANGELOG.format(note), "1.0.0")
    assert (broken_promises(interface(), interface(**change), notes) == []) is passes
