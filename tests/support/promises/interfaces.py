"""Lists the promises of the current code.

The reference pages are generated from the same commands, routes, keys, settings and metrics. For the fields
of the API, the manual refers to the OpenAPI document.
"""

from collections.abc import Iterator
from functools import cache
from types import ModuleType
from typing import Any

import typer.main
from pydantic import BaseModel

from tests.support.promises.promise_list import EXISTS, Promise, requires_only
from tests.support.promises.python_names import shown_python_promises
from tests.support.promises.schemas import Found, Schema, find_objects
from vswitchctl.api.app import create_app
from vswitchctl.cli.commands import FILES, commands_of
from vswitchctl.cli.main import app
from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.settings import PREFIX, Settings
from vswitchctl.topology.schema import json_schema


@cache
def current_openapi() -> Schema:
    return create_app(None, None).openapi()  # type: ignore[arg-type]


def current_promises() -> set[Promise]:
    """Return everything that holds for the current code, apart from Python names, which are looked up."""
    promises = {
        *command_promises("vswitchctl", typer.main.get_command(app)),
        *api_promises(current_openapi()),
        *file_promises(json_schema()),
        *setting_promises(Settings),
        *metric_promises(metric_families),
    }
    for file in set(FILES.values()):  # The main command loads its subcommands only on demand.
        for name, command in commands_of(file).items():
            promises.update(command_promises(f"vswitchctl {name}", command))
    return promises


def promises_to_record() -> set[Promise]:
    """Return what a release promises. A nested object is listed only at the shortest of its paths."""
    promises = current_promises() | set(shown_python_promises())
    shortest: dict[str, str] = {}
    for found in sorted(api_objects(current_openapi()), key=lambda one: (one.path.count("."), one.path)):
        is_repeated = shortest.setdefault(found.model, found.path) != found.path
        if is_repeated and "." in found.path:
            promises.difference_update(field_promises("field", found))
    return promises


def command_promises(name: str, command: Any) -> Iterator[Promise]:
    """Yield each spelling of each option and the order of the arguments, also for the subcommands."""
    claims, required = [EXISTS], []
    position = 0
    for param in command.params:
        if param.param_type_name == "argument":
            position += 1
            shown_as = (param.metavar or param.name).upper().strip("[].")
            claims.append(f"argument {position} {shown_as}")
        else:
            shown_as = param.opts[0]
            claims += [f"option {word}" for word in (*param.opts, *param.secondary_opts)]
        if param.required:
            required.append(shown_as)
    yield from (Promise("command", name, claim) for claim in (*claims, requires_only(required)))
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from command_promises(f"{name} {word}", subcommand)


def api_promises(openapi: Schema) -> Iterator[Promise]:
    """Yield the routes with their parameters and success codes, and the fields of the bodies."""
    for route, operation in _operations(openapi):
        parameters = {f"{one['in']}:{one['name']}": one for one in operation.get("parameters", ())}
        claims = [
            EXISTS,
            *(f"parameter {name}" for name in parameters),
            *(f"status {code}" for code in operation["responses"] if code < "3"),
            requires_only(name for name, one in parameters.items() if one.get("required")),
        ]
        yield from (Promise("route", route, claim) for claim in claims)
    for found in api_objects(openapi):
        yield from field_promises("field", found)


def api_objects(openapi: Schema) -> Iterator[Found]:
    """Yield the objects in requests and replies. All routes have the same errors, which share one path."""
    models = openapi["components"]["schemas"]
    for route, operation in _operations(openapi):
        bodies = [(f"{route} request", operation.get("requestBody", {}))]
        for code, response in operation["responses"].items():
            bodies.append((f"{route} reply" if code < "3" else "error", response))
        for path, body in bodies:
            for content in body.get("content", {}).values():
                yield from find_objects(content.get("schema", {}), models, path)


def _operations(openapi: Schema) -> Iterator[tuple[str, Schema]]:
    for path, operations in openapi["paths"].items():
        for method, operation in operations.items():
            yield f"{method.upper()} {path}", operation


def file_objects(schema: Schema) -> Iterator[Found]:
    return find_objects(schema, schema["$defs"], "topology", ("Topology",))


def file_promises(schema: Schema) -> Iterator[Promise]:
    for found in file_objects(schema):
        yield from field_promises("key", found)
        yield Promise("key", found.path, requires_only(found.schema.get("required", ())))


def field_promises(kind: str, found: Found) -> list[Promise]:
    return [Promise(kind, f"{found.path}.{field}", EXISTS) for field in found.fields]


def setting_promises(settings: type[BaseModel]) -> Iterator[Promise]:
    for name in settings.model_fields:
        yield Promise("setting", name, f"variable {PREFIX}{name.upper()}")


def metric_promises(module: ModuleType) -> Iterator[Promise]:
    for found in vars(module).values():
        for value in found if isinstance(found, tuple) else [found]:
            if isinstance(value, metric_families.Family):
                yield Promise("metric", value.name, f"type {value.kind}")
