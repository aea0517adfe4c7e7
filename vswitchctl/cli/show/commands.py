"""Redirect `show flows` to the `flows` command, `show events` to the `events` command, and so on."""

from importlib import import_module
from inspect import signature
from typing import Final, NamedTuple

import typer

from vswitchctl.errors import UserError
from vswitchctl.shell_words import shell_word


class Command(NamedTuple):
    """Identifies the Python function that handles a command such as `show flows NAME`.

    `name_parameter` is the function's parameter that receives NAME.
    """

    module: str
    function: str
    name_parameter: str


COMMANDS: Final = {
    "macs": Command("macs", "macs", "mac"),
    "connections": Command("conns", "conns", "interface"),
    "meters": Command("meters", "meters", "bridge"),
    "flows": Command("flows", "flows", "bridge"),
    "migrations": Command("migrations", "migrations", "migration"),
    "events": Command("events", "events", "entity"),
    "tokens": Command("token", "list_tokens", ""),
    "labs": Command("lab", "status", "lab"),
}


def run_command(ctx: typer.Context, plural: str, name: str | None, topology: str | None, json: bool) -> None:
    """Redirect a command such as `vswitchctl show flows` to its equivalent, `vswitchctl flows`."""
    # Events are filtered by a full path such as nodes/web1, so reject a plain name such as web1.
    if plural == "events" and name is not None and "/" not in name:
        raise UserError(
            f"'{name}' is not an entity path such as nodes/web1",
            (
                f"to list the events of a node, run 'vswitchctl show events nodes/{shell_word(name)}'. "
                "To list one "
                f"kind of event, run: vswitchctl events --kind {shell_word(name)}"
            ),
        )
    command = COMMANDS[plural]
    function = getattr(import_module(f"vswitchctl.cli.{command.module}"), command.function)
    parameters = signature(function).parameters
    arguments: dict[str, object] = {"json": json}
    if "ctx" in parameters:
        arguments["ctx"] = ctx
    if name is not None:
        arguments[command.name_parameter] = name
    if topology is not None:
        if "topology" not in parameters:
            raise UserError(f"the list of {plural} cannot be filtered by topology", "leave out --topology")
        arguments["topology"] = topology
    function(**arguments)
