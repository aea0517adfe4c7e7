"""The `trace --live` command, which shows in real time which packets the switch drops."""

import sys
from collections.abc import Iterator

import typer
lazy from rich.live import Live
lazy from rich.table import Table

from vswitchctl.cli.common import context
from vswitchctl.cli.common.output import console, print_record, print_text
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.trace import DroppedPacket, LiveQuery

EXIT_BLOCKED = 2
"""The exit code of `trace` if a packet or its reply is dropped."""

COLUMNS = ("PACKETS", "PER SECOND", "FROM", "PACKET", "TABLE", "VERDICT")

_NOUNS = {
    **dict.fromkeys(("tcp", "udp", "sctp", "icmp", "tcp6", "udp6", "sctp6", "icmp6", "nw_proto"), "protocol"),
    **dict.fromkeys(("nw_src", "ipv6_src", "arp_spa"), "source address"),
    **dict.fromkeys(("nw_dst", "ipv6_dst", "arp_tpa"), "destination address"),
    **dict.fromkeys(("tcp_dst", "udp_dst", "sctp_dst"), "destination port"),
}

MAX_ROWS = 100
"""The maximum number of rows in the live table of dropped packets.

If the table is full, the least recently updated row is removed.
"""


def watch(ctx: typer.Context, query: LiveQuery, json: bool, host: str | None) -> None:
    """Print the dropped packets of `host`, or of all hosts if `host` is not given.

    Raise Exit with code 2 if a packet was dropped.
    """
    with context.client(ctx, host) as client:
        drops = client.stream("GET", "/trace/live", DroppedPacket, **query.model_dump())
        if json:
            drop_count = _print_documents(drops)
        elif console().is_terminal:
            drop_count = _print_rows(drops)
        else:
            drop_count = _print_lines(drops)
    if drop_count:
        raise typer.Exit(EXIT_BLOCKED)
    if not json:
        print_text(f"no packets were dropped in {counted(query.timeout, 'second')}")


def _print_documents(drops: Iterator[DroppedPacket]) -> int:
    count = 0
    for view in drops:
        count += 1
        print_record(view)
    return count


def _print_lines(drops: Iterator[DroppedPacket]) -> int:
    count = 0
    for view in drops:
        count += 1
        print_text(view.sentence)
        bridge = view.bridge + _on_host(view)
        print_text(
            f"  dropped in table {view.table} of bridge {bridge}, source: {view.entered}, packet: "
            f"{view.packet}"
        )
        print_text(f"  {_format_counters(view)}")
        sys.stdout.flush()
    return count


def _on_host(view: DroppedPacket) -> str:
    return f" on host {view.host}" if view.host else ""


def _describe_varying(view: DroppedPacket) -> str:
    """Name the headers in which the counted packets need not be like the first one."""
    first = view.packet.split(",")
    shared = view.shared.split(",") if view.shared else first  # Allowance for 0.14.0: It lacks the field.
    names = [word.partition("=")[0] for word in first if word not in shared]
    nouns = dict.fromkeys(_NOUNS[name] for name in names if name in _NOUNS)
    return f"later packets may differ in their {', '.join(nouns)}" if nouns else ""


def _format_counters(view: DroppedPacket) -> str:
    count = counted(view.packets, "packet")
    clauses = [f"{count}, {view.packets_per_second:g} per second"]
    if varying := _describe_varying(view):
        clauses.append(varying)
    if view.left_out:
        clauses.append(f"{view.left_out} more kinds of dropped packets are not shown")
    return "; ".join(clauses)


def _print_rows(drops: Iterator[DroppedPacket]) -> int:
    """Show a live table with one row for each kind of dropped packet, and return the number of rows."""
    rows: dict[tuple[str, str, str], DroppedPacket] = {}
    with Live(_build_table(rows), console=console(), auto_refresh=False) as live:
        for view in drops:
            # A row stands for one kind of packet from one source, on one bridge of one host.
            key = view.bridge + view.host, view.entered, view.packet
            rows.pop(key, None)  # Move the row to the end, so that the first row is the stalest.
            rows[key] = view
            if len(rows) > MAX_ROWS:
                del rows[next(iter(rows))]
            live.update(_build_table(rows), refresh=True)
    return len(rows)


def _build_table(rows: dict[tuple[str, str, str], DroppedPacket]) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for column in COLUMNS:
        table.add_column(column, overflow="fold")
    for view in rows.values():
        table.add_row(
            str(view.packets),
            f"{view.packets_per_second:g}",
            view.entered,
            f"{view.packet}\n{_describe_varying(view)}".strip(),
            f"{view.bridge} {view.table}{_on_host(view)}",
            view.sentence,
        )
    return table
