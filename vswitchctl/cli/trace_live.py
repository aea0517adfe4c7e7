"""trace --live: packets that the switch drops now, a line each or a table that goes on."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.output import console, print_text
from vswitchctl.plurals import counted

if TYPE_CHECKING:
    from rich.table import Table

    from vswitchctl.model.views.trace import DroppedPacket, LiveQuery

BLOCKED = 2
"""Exit code where a packet does not arrive, or its answer does not."""

COLUMNS = ("PACKETS", "PER SECOND", "FROM", "PACKET", "TABLE", "VERDICT")

MOST_ROWS = 100
"""Kinds of packets that the table keeps; those that were dropped last."""


def watch(ctx: typer.Context, query: LiveQuery, json: bool, host: str | None) -> None:
    """Print the dropped packets of `host`, or of all hosts if `host` is not given.

    Raise Exit with code 2 if a packet was dropped.
    """
    from vswitchctl.model.views.trace import DroppedPacket

    with context.client(ctx, host) as client:
        found = client.stream("GET", "/trace/live", DroppedPacket, **query.model_dump())
        if json:
            seen = _print_documents(found)
        else:
            seen = _print_rows(found) if console().is_terminal else _print_lines(found)
    if seen:
        raise typer.Exit(BLOCKED)
    if not json:
        print_text(f"no packets were dropped in {counted(query.timeout, 'second')}")


def _print_documents(found: Iterator[DroppedPacket]) -> int:
    seen = 0
    for seen, view in enumerate(found, 1):  # noqa: B007
        print_text(view.model_dump_json())
        sys.stdout.flush()
    return seen


def _print_lines(found: Iterator[DroppedPacket]) -> int:
    seen = 0
    for seen, view in enumerate(found, 1):  # noqa: B007
        print_text(view.sentence)
        bridge = view.bridge + _on_host(view)
        print_text(
            f"  dropped in table {view.table} of bridge {bridge}, source: {view.entered}, packet: "
            f"{view.packet}"
        )
        print_text(f"  {_counted(view)}")
        sys.stdout.flush()
    return seen


def _on_host(view: DroppedPacket) -> str:
    return f" on host {view.host}" if view.host else ""


def _counted(view: DroppedPacket) -> str:
    count = counted(view.packets, "packet")
    clauses = [f"{count}, {view.packets_per_second:g} per second"]
    if view.left_out:
        clauses.append(f"{view.left_out} more kinds of dropped packets are not shown")
    return "; ".join(clauses)


def _print_rows(found: Iterator[DroppedPacket]) -> int:
    """A table on a terminal, a row for each kind of packet."""
    from rich.live import Live

    rows: dict[tuple[str, str, str], DroppedPacket] = {}
    with Live(_table(rows), console=console(), auto_refresh=False) as shown:
        for view in found:
            key = view.bridge + view.host, view.entered, view.packet
            rows.pop(key, None)
            rows[key] = view
            if len(rows) > MOST_ROWS:
                del rows[next(iter(rows))]
            shown.update(_table(rows), refresh=True)
    return len(rows)


def _table(rows: dict[tuple[str, str, str], DroppedPacket]) -> Table:
    from rich.table import Table

    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for column in COLUMNS:
        table.add_column(column, overflow="fold")
    for view in rows.values():
        table.add_row(
            str(view.packets), f"{view.packets_per_second:g}", view.entered, view.packet,
            f"{view.bridge} {view.table}{_on_host(view)}", view.sentence,
        )  # fmt: skip
    return table
