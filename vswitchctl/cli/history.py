"""The `history` and `rollback` commands, which list and restore earlier versions of a topology."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.apply import TIMEOUT, confirm, finish
from vswitchctl.cli.apply_faults import print_faults
from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, OutOrFormatOption, TimeoutOption, WaitOption, YesOption
from vswitchctl.cli.common.output import note_line, print_document, print_json, print_table
from vswitchctl.cli.common.output_file import printed_to
from vswitchctl.cli.common.topology_argument import only_topology
from vswitchctl.cli.plan import VerboseOption
from vswitchctl.errors import NotFound, UserError

if TYPE_CHECKING:
    from vswitchctl.model.views.entities import GenerationView

COLUMNS = ("GENERATION", "WHEN", "KIND", "BY", "SUMMARY")

MAX_LISTED = 50
MAX_COUNTED = 1000
"""The number of history entries to fetch, which is the API's maximum.

The `history` command fetches more entries than it prints, so that it can say how many older entries exist.
"""

NameArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME",
        help="The name of a topology, which may already have been destroyed.",
        show_default=False,
    ),
]


def register(app: typer.Typer) -> None:
    app.command()(history)
    app.command()(rollback)


def history(
    ctx: typer.Context,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME", help="The name of a topology. Default: all topologies.", show_default=False
        ),
    ] = None,
    show: Annotated[
        int | None,
        typer.Option(
            "--show",
            metavar="GENERATION",
            min=1,
            help="Print the topology as it was stored in this generation.",
        ),
    ] = None,
    output: OutOrFormatOption = None,
    json: JsonOption = False,
) -> None:
    """List the stored generations of a topology. The list is sorted from oldest to newest.

    If you omit the topology name, the command lists the latest changes of all topologies, including destroyed
    topologies.
    """
    if output is not None and show is None:
        raise UserError("--output FILE saves one generation of a topology", "choose it with --show")
    with printed_to(output), context.client(ctx) as client:
        if name is None and show is not None:
            name = only_topology(client, destroyed=True)
        if name is None:
            views = client.changes(None if json else MAX_COUNTED)
        elif show is not None:
            document = client.generation(name, show)
            if json:
                print_json(document)
                return
            from vswitchctl.topology.formats.networkx_io import dump_yaml

            print_document(dump_yaml(document.topology))
            return
        else:
            views = client.history(name)
    if json:
        print_json(views)
    elif name is None:
        rows = ((view.topology, *_generation_row(view)) for view in views[-MAX_LISTED:])
        print_table(("TOPOLOGY", *COLUMNS), rows)
        if len(views) > MAX_LISTED:
            count = f"{'at least ' if len(views) == MAX_COUNTED else ''}{len(views) - MAX_LISTED:,}"
            changes = "1 older change is" if count == "1" else f"{count} older changes are"
            note_line(
                f"{changes} not shown; to see the full history of a topology, run: vswitchctl history NAME"
            )
    else:
        print_table(COLUMNS, map(_generation_row, views))


def _generation_row(view: GenerationView) -> tuple[str, ...]:
    return str(view.generation), _format_time(view), view.kind, view.by, _format_summary(view)


def rollback(
    ctx: typer.Context,
    name: NameArgument,
    to: Annotated[
        int | None,
        typer.Option(
            "--to",
            metavar="GENERATION",
            min=1,
            help="The generation to return to. Default: the previous generation.",
        ),
    ] = None,
    wait: WaitOption = True,
    yes: YesOption = False,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Return a topology to an earlier generation.

    The command shows the plan, and asks for confirmation before it changes anything.
    """
    with context.client(ctx) as client:
        number = to if to is not None else _previous_generation(name, client.history(name))
        plan = client.plan(client.generation(name, number))
        confirm(plan, f"Roll '{name}' back to generation {number}?", yes, json, verbose)
        operation = client.rollback(name, number, expected_generation=plan.generation)
        finish(client, operation, timeout if wait else None, json, plan)
        if wait:
            sys.stdout.flush()  # Flush, so that the result appears before the warnings on stderr.
            print_faults(client, name, plan.generation, operation.generation)


def _previous_generation(name: str, views: tuple[GenerationView, ...]) -> int:
    """Return the number of the topology's previous version, which is the default rollback target.

    History entries that record the deletion of the topology are skipped.
    """
    numbers = [view.generation for view in views if view.kind != "destroy" and not view.current]
    if not numbers:
        raise NotFound(
            f"topology '{name}' has no earlier generation to return to",
            f"to list the generations, run: vswitchctl history {name}",
        )
    return numbers[-1]


def _format_summary(view: GenerationView) -> str:
    if view.confirm_by is None:
        return view.summary
    return f"{view.summary} (will be rolled back at {view.confirm_by.astimezone():%H:%M:%S} unless confirmed)"


def _format_time(view: GenerationView) -> str:
    """Format the timestamp of a history entry in the local time zone."""
    return f"{view.time.astimezone():%Y-%m-%d %H:%M:%S}" if view.time is not None else ""
