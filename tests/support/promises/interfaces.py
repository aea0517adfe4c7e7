"""Lists the promises that the current code makes."""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from types import ModuleType
from typing import Any

import typer.main
from pydantic import BaseModel

from tests.support.promises.promise_list import EXISTS, Promise, requires_only
from tests.support.promises.python_names import MODULES, module_promises
from vswitchctl.api.app import create_app
from vswitchctl.cli.commands import FILES, commands_of
from vswitchctl.cli.main import app
from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.settings import PREFIX, Settings
from vswitchctl.topology.schema import json_schema


def current_promises() -> set[Promise]:
    """Return everything that a release of the current code would promise."""
    promises = {
        *command_promises("vswitchctl", typer.main.get_command(app)),
        *api_promises(create_app(None, None).openapi()),  # type: ignore[arg-type]
        *file_promises(json_schema()),
        *setting_promises(Settings),
        *metric_promises(metric_families),
    }
    for file in set(FILES.values()):  # The main command loads its subcommands only on demand.
        for name, command in commands_of(file).items():
            promises.update(command_promises(f"vswitchctl {name}", command))
    for module in MODULES:
        promises.update(module_promises(import_module(module)))
    return promises


def command_promises(name: str, command: Any) -> Iterator[Promise]:
    """Yield each spelling of each parameter and the order of the arguments, also for the subcommands."""
    params = command.params
    arguments = [param.name for param in params if param.param_type_name == "argument"]
    claims = [
        EXISTS,
        *(f"parameter {one.name} {word}" for one in params for word in (*one.opts, *one.secondary_opts)),
        *(f"argument {position} {argument}" for position, argument in enumerate(arguments, 1)),
        requires_only(param.name for param in params if param.required),
    ]
    yield from (Promise("command", name, claim) for claim in claims)
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from command_promises(f"{name} {word}", subcommand)


def api_promises(openapi: dict[str, Any]) -> Iterator[Promise]:
    """Yield the routes with their parameters and success codes, and the fields of the bodies."""
    for path, operations in openapi["paths"].items():
        for method, operation in operations.items():
            parameters = {f"{one['in']}:{one['name']}": one for one in operation.get("parameters", ())}
            claims = [
                EXISTS,
                *(f"parameter {name}" for name in parameters),
                *(f"status {code}" for code in operation["responses"] if code < "3"),
                requires_only(name for name, one in parameters.items() if one.get("required")),
            ]
            yield from (Promise("route", f"{method.upper()} {path}", claim) for claim in claims)
    for name, schema in openapi["components"]["schemas"].items():
        yield Promise("body", name, EXISTS)
        yield from (Promise("body", name, f"field {field}") for field in schema.get("properties", ()))


def file_promises(schema: dict[str, Any]) -> Iterator[Promise]:
    """Yield the keys of each model of the topology file. The top level has the name `Topology`."""
    for name, model in [("Topology", schema), *schema["$defs"].items()]:
        keys = (f"key {key}" for key in model.get("properties", ()))
        for claim in (EXISTS, *keys, requires_only(model.get("required", ()))):
            yield Promise("file", name, claim)


def setting_promises(settings: type[BaseModel]) -> Iterator[Promise]:
    for name in settings.model_fields:
        yield Promise("setting", f"{PREFIX}{name.upper()}", EXISTS)


def metric_promises(module: ModuleType) -> Iterator[Promise]:
    for found in vars(module).values():
        for value in found if isinstance(found, tuple) else [found]:
            if isinstance(value, metric_families.Family):
                yield Promise("metric", value.name, f"type {value.kind}")
