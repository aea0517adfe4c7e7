"""The `help` command, which prints the help of the program, of a command or of a subcommand."""

from typing import Annotated, Any

import typer

from vswitchctl.cli.commands import LISTS_ALL
from vswitchctl.cli.common.output import print_document


def register(app: typer.Typer) -> None:
    app.command("help")(print_help)


def print_help(
    ctx: typer.Context,
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[COMMAND [SUBCOMMAND]]",
            help="Show the help for this command or subcommand. Default: the list of commands.",
            show_default=False,
        ),
    ] = None,
    lists_all: Annotated[
        bool, typer.Option("--all", help="Also list the older and more specialised commands.")
    ] = False,
) -> None:
    """Show the help of a command.

    Some spellings of other tools work too: 'get NOUN' and 'describe NOUN NAME' run 'show', and 'diff' runs
    'plan'. '-o json' and '-o yaml' select the format, except in commands whose -o names a file.

    If you give a file instead of a topology's name, the command reads the name from it. If that is a Python
    file, the command runs it. The name of an applied topology takes precedence over a file.
    """
    current: Any = ctx.find_root()
    current.meta[LISTS_ALL] = lists_all
    remaining = words or []
    while remaining and hasattr(current.command, "resolve_command"):
        name, command, remaining = current.command.resolve_command(current, remaining)
        current = typer.Context(command, info_name=name, parent=current)
    print_document(current.get_help())
