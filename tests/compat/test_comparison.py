"""The comparison reports each kind of broken promise, and it accepts additions."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from inspect import Parameter, Signature
from types import ModuleType
from typing import Any

import pytest
from pydantic import create_model
from typer import Argument, Option, Typer
from typer.main import get_group

from tests.support.promises.comparison import broken_promises
from tests.support.promises.interfaces import (
    api_promises,
    command_promises,
    file_promises,
    metric_promises,
    setting_promises,
)
from tests.support.promises.promise_list import Promise
from tests.support.promises.python_names import module_promises
from vswitchctl.diagnostics.telemetry.metric_families import Family


def compare(released: Iterable[Promise], current: Iterable[Promise]) -> list[str]:
    return broken_promises(dict.fromkeys(released, "v1"), current)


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


def api(path="/vms", method="get", parameters=(("host", False),), status="200", fields=("name",)):
    operation = {
        "parameters": [{"in": "query", "name": name, "required": required} for name, required in parameters],
        "responses": {status: {}},
    }
    schemas = {"Vm": {"properties": dict.fromkeys(fields)}}
    return api_promises({"paths": {path: {method: operation}}, "components": {"schemas": schemas}})


def file(top=("nodes",), keys=("kind", "mtu"), required=("kind",)):
    node = {"properties": dict.fromkeys(keys), "required": required}
    return file_promises({"properties": dict.fromkeys(top), "$defs": {"Node": node}})


def settings(names=("host",)):
    return setting_promises(create_model("Settings", **dict.fromkeys(names, (str, ""))))


def metrics(name="flows", kind="gauge"):
    module = ModuleType("families")
    module.FLOWS = Family(name, kind, (), "")
    return metric_promises(module)


@pytest.mark.parametrize(
    ("interface", "change", "expected"),
    [
        (cli, {"name": "cp"}, "command tool copy: release v1 promised 'exists', which no longer holds"),
        (cli, {"options": ()}, "'parameter yes --yes'"),
        (cli, {"options": ("--yes/--no",)}, "'parameter yes -y'"),
        (cli, {"options": ("--yes", "-y")}, "'parameter yes --no'"),
        (cli, {"arguments": ("target", "source")}, "'argument 1 source'"),
        (cli, {"required": True}, "promised 'requires only []', but it now requires [yes]"),
        (cli, {"arguments": ("source", "target", "mode")}, None),
        (api, {"path": "/guests"}, "route GET /vms: release v1 promised 'exists'"),
        (api, {"method": "post"}, "route GET /vms: release v1 promised 'exists'"),
        (api, {"parameters": ()}, "'parameter query:host'"),
        (api, {"parameters": [("host", True)]}, "now requires [query:host]"),
        (api, {"parameters": [("host", False), ("tenant", True)]}, "now requires [query:tenant]"),
        (api, {"status": "202"}, "'status 200'"),
        (api, {"fields": ("title",)}, "body Vm: release v1 promised 'field name'"),
        (api, {"parameters": [("host", False), ("tenant", False)], "fields": ("name", "state")}, None),
        (file, {"top": ()}, "file Topology: release v1 promised 'key nodes'"),
        (file, {"keys": ("kind",)}, "file Node: release v1 promised 'key mtu'"),
        (file, {"required": ("kind", "mtu")}, "now requires [kind mtu]"),
        (file, {"keys": ("kind", "mtu", "mac"), "required": ()}, None),
        (settings, {"names": ("hostname",)}, "setting VSWITCHCTL_HOST: release v1 promised 'exists'"),
        (settings, {"names": ("host", "port")}, None),
        (metrics, {"name": "rules"}, "metric flows: release v1 promised 'type gauge'"),
        (metrics, {"kind": "counter"}, "metric flows: release v1 promised 'type gauge'"),
    ],
)
def test_only_a_breaking_change_of_an_interface_is_reported(
    interface: Any, change: dict[str, Any], expected: str | None
) -> None:
    assert_reports(compare(interface(), interface(**change)), expected)


def library(**members: Any) -> ModuleType:
    module = ModuleType("released_library")
    module.Builder = type("Builder", (), members)
    module.__all__ = ["Builder"]
    return module


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        (None, "python released_library: release v1 promised 'exists'"),
        (ModuleType("released_library"), "python released_library:Builder: release v1 promised 'exists'"),
        (library(), "python released_library:Builder.add: release v1 promised 'exists'"),
        (library(add=7), "'parameter name'"),
        (library(add=lambda self, name: None), "'parameter mtu'"),
        (library(add=lambda self, name, mtu: None), "now requires [mtu name]"),
        (library(add=lambda self, name, mac, **keys: None), "now requires [mac name]"),
        (
            library(add=lambda self, name, mtu=0: None, __init__=lambda self, site: None),
            "now requires [site]",
        ),
        (library(add=lambda self, name="", mtu=0, mac="": None), None),
        (library(add=lambda self, name, **keys: None), None),
    ],
)
def test_only_a_breaking_change_of_a_python_module_is_reported(
    monkeypatch: pytest.MonkeyPatch, module: ModuleType | None, expected: str | None
) -> None:
    released = module_promises(library(add=lambda self, name, mtu=0: None))
    monkeypatch.setitem(sys.modules, "released_library", module)
    assert_reports(compare(released, ()), expected)
