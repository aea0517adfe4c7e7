"""The `confirm` command and prompt, which cancel the automatic rollback of `apply --confirm`."""

import select
import sys
import termios
from contextlib import suppress
from datetime import UTC, datetime
from typing import Annotated

import typer

from vswitchctl.api_client.client import quote_name
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import can_ask, console, print_json, print_text
from vswitchctl.errors import NotFound, Outdated
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.views.entities import GenerationView
lazy from vswitchctl.model.views.inventory import TopologyView
lazy from vswitchctl.model.views.operations import OperationView


def register(app: typer.Typer) -> None:
    app.command()(confirm)


def confirm(
    ctx: typer.Context,
    name: Annotated[
        str,
        typer.Argument(
            metavar="NAME",
            help="The name of a topology that was applied with --confirm.",
            autocompletion=complete.topologies,
        ),
    ],
    json: JsonOption = False,
) -> None:
    """Confirm a change, so that the daemon does not roll it back.

    If you apply a change with the --confirm option, you must run the 'confirm' command before the time limit.
    If you miss the time limit, the daemon rolls the change back.
    """
    with context.client(ctx) as client:
        view = _confirm_change(client, name)
    if json:
        print_json(view)
    else:
        print_text(f"{name}: generation {view.generation} is confirmed")


def _confirm_change(client: Client, name: str, generation: int | None = None) -> GenerationView:
    """Confirm the latest change to a topology. Raise Outdated if it is not the given generation."""
    return client.one("POST", f"/topologies/{quote_name(name)}:confirm", GenerationView, expected=generation)


def ask_to_confirm(client: Client, operation: OperationView, json: bool) -> None:
    """Ask the user to confirm a topology change, and show when it would otherwise be rolled back."""
    name = operation.topology
    number = operation.generation
    terminal = console(err=True)
    replaced = (
        f"generation {number} of topology {name} was rolled back or replaced; to see the generations, run: "
        f"vswitchctl history {name}"
    )
    view = _fetch_topology_if_current(client, operation)
    if view is None:
        terminal.print(replaced)
        raise typer.Exit(1)
    deadline = view.confirm_by
    if deadline is None:
        terminal.print(f"generation {number} of topology {name} stays in effect and needs no confirmation")
        return
    expiry = f"{deadline.astimezone():%H:%M:%S}"
    if json or not can_ask():
        terminal.print(
            f"{name}: the change will be rolled back at {expiry} unless confirmed; to keep the change, run: "
            f"vswitchctl confirm {name}"
        )
        return
    termios.tcflush(sys.stdin, termios.TCIFLUSH)  # Discard keys that were pressed before the prompt.
    terminal.print(
        f"{name}: the change will be rolled back at {expiry} unless confirmed. Press Enter to keep the change"
    )
    seconds_left = (deadline - datetime.now(UTC)).total_seconds()
    readable, _, _ = select.select([sys.stdin], [], [], max(0.0, seconds_left))
    pressed = bool(readable) and sys.stdin.readline() != ""  # An empty string means the end of the input.
    view = _fetch_topology_if_current(client, operation, deadline)
    if pressed and view is not None and view.confirm_by is not None:
        with suppress(NotFound, Outdated):  # The change was confirmed or rolled back during the prompt.
            confirmed = _confirm_change(client, name, view.generation)
            print_text(f"{name}: generation {confirmed.generation} is confirmed")
            return
        view = _fetch_topology_if_current(client, operation)
    if view is not None and view.confirm_by is None:  # Another client confirmed the change.
        print_text(f"{name}: generation {number} is confirmed")
        return
    expired = (
        f"{name}: the change was not confirmed in time, so it is rolled back; to see the history of the "
        f"topology, run: vswitchctl history {name}"
    )
    terminal.print(replaced if pressed else expired)
    raise typer.Exit(1)


def _fetch_topology_if_current(
    client: Client, operation: OperationView, deadline: datetime | None = None
) -> TopologyView | None:
    """Fetch the topology that was just applied. Return None if it has since been edited or deleted.

    The revocation of a VPN key does not count. It is the only edit that keeps the `deadline` of the timer.
    """
    try:
        view = client.topology(operation.topology).view
    except NotFound:
        return None
    has_same_timer = deadline is not None and view.confirm_by == deadline
    return view if has_same_timer or view.generation == operation.generation else None
