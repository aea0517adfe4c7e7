"""The `events` command, which lists past events or prints new events as they happen."""

from typing import Annotated, Any

import typer
lazy from rich.text import Text

from vswitchctl.cli.common import complete
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.durations import parse_since
from vswitchctl.cli.common.output import console
lazy from vswitchctl.cli.common.host_logs import HostLogs, print_as_data
lazy from vswitchctl.model.views.events import EventView

STYLES = {
    "plugged": "green", "made": "green", "up": "green", "connected": "green",
    "healed": "green", "ended": "green", "applied": "green",
    "gone": "yellow", "down": "yellow", "found": "yellow", "destroyed": "yellow",
    "restarted": "yellow",
    "failed": "bold red", "lost": "bold red",
    "begun": "cyan", "step": "cyan",
}  # fmt: skip
"""The colour of an event, by the part of its kind after the dot, such as 'found' in 'drift.found'.

Green marks a healthy state, yellow marks something that is missing or has changed, and red marks a failure.
"""

KIND_WIDTH = 20


def events(
    ctx: typer.Context,
    follow: Annotated[
        bool,
        typer.Option(
            "--follow",
            "-f",
            help=(
                "Keep running, and print new events as they happen. This keeps a request open for each host, "
                "and each counts towards a token's limit of concurrent requests."
            ),
        ),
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
    since: Annotated[
        str | None,
        typer.Option(
            "--since",
            metavar="TIME",
            help="Omit older events. Give an age such as 10m or 2h, or a time such as '2026-01-31 14:00'.",
        ),
    ] = None,
    host: complete.HostOption = None,  # The option's callback records the host for all requests.
    json: JsonOption = False,
) -> None:
    """List or follow events, such as a link that went down.

    With --follow --json, each event is a JSON document on a line of its own.
    """
    earliest_time = None if since is None else parse_since(since)
    filters: dict[str, Any] = {"kind": kind, "topology": topology, "entity": entity}
    query = {name: value for name, value in filters.items() if value}
    logs = HostLogs(ctx, lambda client: client.list("/events", EventView, **query, format="json"))
    entries = (
        logs.follow(lambda client, reconnect: client.follow(query, reconnect)) if follow else logs.stored()
    )
    selected = (
        (host_name, view)
        for host_name, view in entries
        if earliest_time is None or view.time >= earliest_time
    )
    if json:
        print_as_data(selected, is_stream=follow)
        return
    terminal = console()
    for host_name, view in selected:
        terminal.print(event_text(view, logs.label(host_name)), soft_wrap=True)


def event_text(view: EventView, host_label: str = "") -> Text:
    """Format an event as one coloured line with its time, host, kind, topology and message."""
    _, _, action = view.kind.partition(".")
    prefix = f"{view.topology}: " if view.topology else ""
    message = " ".join(view.message.split())
    return Text.assemble(
        (f"{view.time:%Y-%m-%dT%H:%M:%SZ} ", "dim"),
        host_label,
        (f"{view.kind} ".ljust(KIND_WIDTH), STYLES.get(action, "")),
        f"{prefix}{message}",
    )
