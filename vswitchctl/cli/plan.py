"""plan: dry run of an apply; and the text of a plan."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import FileArgument, JsonOption
from vswitchctl.cli.common.document import plan_file
from vswitchctl.cli.common.output import console, is_plain, print_json, print_lines, print_text
from vswitchctl.cli.impact_text import impact_lines
from vswitchctl.control_characters import escape_line

if TYPE_CHECKING:
    from rich.console import Console

    from vswitchctl.model.views import ChangeView, FlowCount, PlanView

CHANGES = 2
"""Exit code of a plan with changes, as `terraform plan -detailed-exitcode` has it."""

Action = Literal["add", "change", "remove"]

MARKS: dict[Action, tuple[str, str]] = {
    "add": ("+", "green"),
    "change": ("~", "yellow"),
    "remove": ("-", "red"),
}


def plan(
    ctx: typer.Context,
    file: FileArgument,
    flows: Annotated[bool, typer.Option("--flows", help="List each flow change.")] = False,
    impact: Annotated[
        bool,
        typer.Option(
            "--impact", help="Show reachability gained and lost, connections that end, and numbers of flows."
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Show what an apply would change. Exit code 0: nothing, 2: something, 1: an error."""
    with context.client(ctx) as client:
        _, view = plan_file(client, file, flows=flows, impact=impact)
    if json:
        print_json(view)
    else:
        print_plan(console(), view)
        if view.impact is not None:
            for line in impact_lines(view.impact):
                print_text(line)
    raise typer.Exit(0 if view.empty else CHANGES)


def show_plan(view: PlanView, *, err: bool = False) -> None:
    """As `print_plan`, on standard output or error."""
    stream = sys.stderr if err else sys.stdout
    lines = ["".join(text for text, _ in line) for line in _lines(view)]
    if view.changes or not is_plain(stream):
        print_plan(console(err=err), view)
    else:
        print_lines(lines, err=err)


def print_plan(terminal: Console, view: PlanView) -> None:
    """The changes by kind, each with its reason and source; then one line that counts them."""
    from rich.table import Table
    from rich.text import Text

    for kind, changes in _by_kind(view.changes):
        table = Table(box=None, show_header=False, pad_edge=False, padding=(0, 2, 0, 0))
        table.add_column(width=3)
        table.add_column(overflow="fold")
        table.add_column(overflow="fold")
        for change in changes:
            mark, style = MARKS[change.action]
            what = Text.assemble((change.name, style), (f" on {change.host}" if change.host else "", "dim"))
            table.add_row(Text(f"  {mark}", style=style), what, _why(change))
        terminal.print(Text(kind, style="bold"))
        terminal.print(table)
    for line in _lines(view):
        # Rich would delete some control characters before the console could escape them.
        terminal.print(Text.assemble(*((escape_line(text), style) for text, style in line)))


def _lines(view: PlanView) -> Iterator[list[tuple[str, str]]]:
    """The lines after the changes, each as texts with their styles."""
    for count in view.flows:
        where = f"on {count.bridge}{f' of {count.host}' if count.host else ''}: "
        yield [("flows ", "bold"), (where, ""), *_counts(count)]
    for end, addresses in view.addresses.items():
        yield [("address ", "bold"), (f"of {end}: {', '.join(addresses)}", "")]
    for warning in view.warnings:
        yield [("warning: ", "yellow"), (warning, "")]
    for name in view.foreign:
        yield [("not ours, left alone: ", "dim"), (name, "")]
    yield [(summary(view), "")]


def summary(view: PlanView) -> str:
    """'Plan: 3 to add, 1 to change, 0 to remove, 42 flows'."""
    resources = [change.action for change in view.changes if change.kind != "flow"]
    parts = ", ".join(f"{resources.count(action)} to {action}" for action in MARKS)
    flows = sum(count.add + count.change + count.remove for count in view.flows)
    return f"Plan: {parts}, {flows} flow{'' if flows == 1 else 's'}"


def _by_kind(changes: tuple[ChangeView, ...]) -> Iterator[tuple[str, list[ChangeView]]]:
    kinds = dict.fromkeys(change.kind for change in changes)
    return ((kind, [change for change in changes if change.kind == kind]) for kind in kinds)


def _why(change: ChangeView) -> str:
    parts = (change.detail, change.reason, f"({change.source})" if change.source else "")
    return "  ".join(part for part in parts if part)


def _counts(count: FlowCount) -> list[tuple[str, str]]:
    numbers: dict[Action, int] = {"add": count.add, "change": count.change, "remove": count.remove}
    return [
        (f"{mark}{numbers[action]} ", style if numbers[action] else "dim")
        for action, (mark, style) in MARKS.items()
    ]
