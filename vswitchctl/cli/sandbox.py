"""The `sandbox` command, which gives an ordinary user a private daemon."""

import os
from typing import Annotated

import typer

from vswitchctl.errors import UserError
from vswitchctl.runtime.sandbox import is_inside
lazy from vswitchctl.sandbox.enter import run


def register(app: typer.Typer) -> None:
    app.command(context_settings={"allow_interspersed_args": False})(sandbox)


def sandbox(
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="[COMMAND...]", help="The program and its arguments. Default: your shell."),
    ] = None,
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Another name gives you a separate sandbox.")
    ] = "default",
    publish: Annotated[
        list[int] | None,
        typer.Option(
            "--publish",
            metavar="PORT",
            min=1,
            max=65535,
            help="Let your browser reach this TCP port of the sandbox. You can repeat the option.",
        ),
    ] = None,
) -> None:
    """Open a private lab that needs no root.

    The sandbox has its own daemon, Open vSwitch, network and /tmp, but no VMs, cluster or way to the outside.
    Mininet and 'sudo' work there, and programs can read and change your files as usual. Run the command again
    in another terminal to join it. When the last of these commands ends, so do all topologies and processes
    in the sandbox.
    """
    if is_inside():
        raise UserError("you are already in a sandbox", "run your command directly, or leave with 'exit'")
    raise typer.Exit(run(name, command or [os.environ.get("SHELL") or "sh"], publish or ()))
