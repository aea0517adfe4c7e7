"""Generate the command reference from the help texts."""

import re
import textwrap
from collections.abc import Iterator
from typing import Any

import typer.main
from markup import escape, page, table

from vswitchctl.cli.commands import SECTIONS
from vswitchctl.cli.main import app
from vswitchctl.cli.parsing.command_classes import help_records
from vswitchctl.cli.parsing.examples import EXAMPLES

INTRODUCTION = """\
This page describes every command of `vswitchctl` with its arguments and options. `vswitchctl help COMMAND`
and `man vswitchctl-COMMAND` show the same text. See also the [exit codes](statuses.md#exit-codes)."""


def command_page() -> str:
    root: Any = typer.main.get_command(app)
    context = typer.Context(root, info_name="vswitchctl")
    sections = {
        title: {name: root.get_command(context, name) for name in names} for title, names in SECTIONS.items()
    }
    index = [
        (title, ", ".join(f"[`{name}`](#vswitchctl-{name})" for name in names))
        for title, names in sections.items()
    ]
    paragraphs = [
        INTRODUCTION,
        table(("purpose", "commands"), index),
        "## Global options",
        "Write these options before the name of the command.",
        *_parameters(root, context),
    ]
    for title, commands in sections.items():
        paragraphs.append(f"## {title}")
        for name, command in commands.items():
            paragraphs += _describe(command, (name,))
    return page("Commands", "the help texts in vswitchctl/cli/", paragraphs)


def _describe(command: Any, words: tuple[str, ...]) -> Iterator[str]:
    """Yield the paragraphs about a command, followed by the paragraphs about its subcommands."""
    name = " ".join(("vswitchctl", *words))
    context = typer.Context(command, info_name=name)
    yield f"{'#' * (2 + len(words))} {name}"
    yield _block(" ".join((name, *command.collect_usage_pieces(context))))
    for paragraph in re.split(r"\n\s*\n", (command.help or "").strip()):
        # Click does not wrap a paragraph that begins with \b ("Preventing Rewrapping" in its manual).
        is_preformatted = paragraph.lstrip().startswith("\b")
        yield _block(paragraph.partition("\n")[2]) if is_preformatted else escape(paragraph)
    yield from _parameters(command, context)
    examples = EXAMPLES.get(" ".join(words))
    if examples:
        rows = [(f"`vswitchctl {line}`", escape(effect)) for line, effect in examples.items()]
        yield table(("example", "effect"), rows)
    for subcommand_name, subcommand in getattr(command, "commands", {}).items():
        if not subcommand.hidden:
            yield from _describe(subcommand, (*words, subcommand_name))


def _parameters(command: Any, context: typer.Context) -> Iterator[str]:
    """Yield the table of a command's arguments and options, if the command has any."""
    rows = [(f"`{names}`", escape(text)) for names, text in help_records(command.params, context)]
    if rows:
        yield table(("argument or option", "description"), rows)


def _block(text: str) -> str:
    return f"```text\n{textwrap.dedent(text)}\n```"
