"""The `top` command, which shows live traffic rates with the highest rate first."""

import sys
from enum import StrEnum
from typing import Annotated
lazy from collections.abc import Callable, Iterator, Sequence

import typer
lazy from rich.live import Live
lazy from rich.table import Table

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import console, note_line, print_json, print_record, print_views
from vswitchctl.errors import RetryableError
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.api_client.reconnect import Reconnect
lazy from vswitchctl.model.views.top import TopBy, TopView


class By(StrEnum):
    PORT = "port"
    RULE = "rule"
    TENANT = "tenant"
    BRIDGE = "bridge"


class Sort(StrEnum):
    BITS = "bits"
    PACKETS = "packets"
    RX = "rx"
    TX = "tx"
    DROPS = "drops"
    NAME = "name"


def top(
    ctx: typer.Context,
    by: Annotated[
        By, typer.Option("--by", help="Group the traffic by port, ACL rule, tenant or bridge.")
    ] = By.PORT,
    sort: Annotated[
        Sort,
        typer.Option(
            "--sort",
            help=(
                "The column by which the rows are sorted. 'name' sorts alphabetically. All other "
                "choices show the highest rate first."
            ),
        ),
    ] = Sort.BITS,
    interval: Annotated[
        float,
        typer.Option(
            "--interval", metavar="SECONDS", min=0.1, max=60, help="Measure each rate over this many seconds."
        ),
    ] = 1.0,
    host: complete.HostOption = None,
    once: Annotated[bool, typer.Option("--once", help="Print one measurement and exit.")] = False,
    json: JsonOption = False,
) -> None:
    """Show live traffic rates by port, ACL rule, tenant or bridge.

    RX is the traffic that enters the switch through a port, and TX is the traffic that leaves the switch
    through the port. In the row of an ACL rule, the RX columns show the rate of the traffic that matches the
    rule.

    On a terminal, the command displays a table and refreshes it continuously. With --json, or if the output
    is not a terminal, the command appends each new measurement to the output instead of refreshing the
    screen. With --once, the command prints a single measurement.
    """
    with context.client(ctx) as client:
        readings = _poll_rates(client, by.value, sort, interval)
        if once:
            views = next(readings)
            if json:
                print_json(views)
            else:
                print_views(columns(by), [row(view, by) for view in views], views)
        elif json or not sys.stdout.isatty():
            for views in readings:
                _print_rates(views, by, json)
        else:
            _show_live_table(readings, by)


def _poll_rates(client: Client, by: TopBy, sort: Sort, interval: float) -> Iterator[tuple[TopView, ...]]:
    reconnect = Reconnect(note_line)
    while True:
        try:
            views = client.list("/top", TopView, by=by, window=interval)
        except RetryableError as error:
            reconnect.lost(error)
            continue
        reconnect.reached()
        yield ordered(views, sort)


def ordered(views: Sequence[TopView], sort: Sort) -> tuple[TopView, ...]:
    """Sort the rows by the selected counter, highest first. Rows with equal counters are sorted by name."""
    keys: dict[Sort, Callable[[TopView], int]] = {
        Sort.BITS: lambda view: -view.rx_bytes - view.tx_bytes,
        Sort.PACKETS: lambda view: -view.rx_packets - view.tx_packets,
        Sort.RX: lambda view: -view.rx_bytes,
        Sort.TX: lambda view: -view.tx_bytes,
        Sort.DROPS: lambda view: -view.dropped,
        Sort.NAME: lambda view: 0,
    }
    return tuple(sorted(views, key=lambda view: (keys[sort](view), view.endpoint or view.name)))


def _print_rates(views: Sequence[TopView], by: By, json: bool) -> None:
    if json:
        print_record(views)
    else:
        print_views(columns(by), [row(view, by) for view in views], views)
    sys.stdout.flush()


def _show_live_table(readings: Iterator[tuple[TopView, ...]], by: By) -> None:
    terminal = console()
    with Live(console=terminal, screen=True, auto_refresh=False) as live:
        for views in readings:
            max_rows = max(1, terminal.height - 2)
            table = _build_table(views[:max_rows], by)
            if len(views) > max_rows:
                table.caption = f"{max_rows:,} of {len(views):,} rows are shown; --once lists all rows"
                table.caption_justify = "left"
            live.update(table, refresh=True)


def _build_table(views: Sequence[TopView], by: By) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for column in columns(by):
        is_numeric = column not in (by.upper(), "TENANT")
        table.add_column(column, justify="right" if is_numeric else "left", no_wrap=True)
    for view in views:
        table.add_row(*row(view, by))
    return table


def columns(by: By) -> tuple[str, ...]:
    if by is By.RULE:
        return ("RULE", "TENANT", "PACKETS/S", "BIT/S", "DENIED/S")
    head = (by.upper(),) if by is not By.PORT else ("PORT", "TENANT")
    return (*head, "RX PKT/S", "RX BIT/S", "TX PKT/S", "TX BIT/S", "DROPS/S")


def row(view: TopView, by: By) -> tuple[str, ...]:
    received = number(view.rx_packets_per_second), number(view.rx_bytes_per_second * 8)
    dropped = number(view.dropped / view.seconds if view.seconds > 0 else 0.0)
    if by is By.RULE:
        return (view.name, view.tenant, *received, dropped)
    head = (view.name,) if by is not By.PORT else (view.endpoint or view.name, view.tenant)
    sent = number(view.tx_packets_per_second), number(view.tx_bytes_per_second * 8)
    return (*head, *received, *sent, dropped)


def number(value: float) -> str:
    """Format a rate with a metric prefix, such as '9.5', '950', '1.2k' or '3.4M'."""
    for unit in ("", "k", "M", "G"):
        # The limits are the values that would round up to 1000 and to 10.0.
        if value < 999.5:
            return f"{value:.1f}{unit}" if 0 < value < 9.95 else f"{value:.0f}{unit}"
        value /= 1000
    return f"{value:.1f}T"
