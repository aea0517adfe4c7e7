"""The `events` command, which lists past events or prints new events as they happen."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Annotated, Any

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import console, print_json, print_text

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text

    from vswitchctl.model.views.events import EventView

STYLES = {
    "plugged": "green", "made": "green", "up": "green", "connected": "green",
    "healed": "green", "ended": "green", "applied": "green",
    "gone": "yellow", "down": "yellow", "found": "yellow", "destroyed": "yellow",
    "restarted": "yellow",
    "failed": "bold red", "lost": "bold red",
    "begun": "cyan", "step": "cyan",
}  # fmt: skip
"""The colour for each kind of event.

Green marks a healthy state, yellow marks something that is missing or has changed, and red marks a failure.
"""

KIND_WIDTH = 20


def events(
    ctx: typer.Context,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep running, and print new events as they happen.")
    ] = False,
    kind: Annotated[
        list[str] | None,
        typer.Option(
            "--kind",
            metavar="KIND",
            help=(
                "Show only events of this kind, such as 'drift.found'. A prefix such as 'drift' selects "
                "all kinds that begin with that prefix. You can repeat this option."
            ),
        ),
    ] = None,
    topology: Annotated[
        str | None, typer.Option("--topology", metavar="NAME", help="Show only the events of this topology.")
    ] = None,
    entity: Annotated[
        str | None,
        typer.Option(
            "--entity",
            metavar="ENTITY",
            help="Show only the events of this topology object, such as 'nodes/web1'.",
        ),
    ] = None,
    host: complete.HostOption = None,
    json: JsonOption = False,
) -> None:
    """List or follow events, such as a link that went down.

    With --follow --json, each event is a JSON document on a line of its own.
    """
    from vswitchctl.model.views.events import EventView

    filters: dict[str, Any] = {"kind": kind, "topology": topology, "entity": entity}
    query = {name: value for name, value in filters.items() if value}
    with context.client(ctx) as client:
        if not follow:
            views = client.list("/events", EventView, **query, format="json")
            if json:
                print_json(views)
            else:
                _print_events(console(), views)
            return
        terminal = console()
        for view in client.follow(query):
            if json:
                print_text(view.model_dump_json())
            else:
                _print_events(terminal, (view,))
            sys.stdout.flush()


def _print_events(terminal: Console, views: tuple[EventView, ...]) -> None:
    for view in views:
        terminal.print(event_text(view), soft_wrap=True)


def event_text(view: EventView) -> Text:
    """Format an event as one coloured line with its time, kind, topology and message."""
    from rich.text import Text

    action = view.kind.partition(".")[2]
    prefix = f"{view.topology}: " if view.topology else ""
    message = " ".join(view.message.split())
    return Text.assemble(
        (f"{view.time:%Y-%m-%dT%H:%M:%SZ} ", "dim"),
        (f"{view.kind:<{KIND_WIDTH}}", STYLES.get(action, "")),
        f"{prefix}{message}",
    )
