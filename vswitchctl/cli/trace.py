"""trace: the path of a packet between two ends, and of its reply, and the rule that decides."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json, print_lines, print_table, print_text
from vswitchctl.cli.trace_live import BLOCKED, watch
from vswitchctl.errors import UserError

if TYPE_CHECKING:
    from vswitchctl.model.trace import Hop, LiveQuery, Protocol, Way

COLUMNS = ("", "BRIDGE", "TABLE", "FLOW", "FOR")

Port = Annotated[int | None, typer.Option(min=0, max=65535, show_default=False)]


def trace(
    ctx: typer.Context,
    source: Annotated[
        str | None,
        typer.Argument(
            metavar="FROM",
            help="An end ('web1:eth0') or its node, an uplink, a Linux bridge, a device, a bridge.",
            autocompletion=complete.ends,
        ),
    ] = None,
    to: Annotated[
        str | None,
        typer.Argument(
            metavar="[TO]",
            help="An end or an IP address; without, the packet's headers decide.",
            autocompletion=complete.ends,
        ),
    ] = None,
    tcp: Port = None,
    udp: Port = None,
    sctp: Port = None,
    icmp: Annotated[bool, typer.Option("--icmp", help="An echo request; the default.")] = False,
    frame: Annotated[bool, typer.Option("--any", help="A frame of an unknown EtherType.")] = False,
    version: Annotated[int | None, typer.Option("--ip", min=4, max=6, help="4 or 6.")] = None,
    source_port: Annotated[
        int, typer.Option(min=0, max=65535, help="That of a connection under way has its state looked up.")
    ] = 50000,
    size: Annotated[
        int, typer.Option(min=0, max=65535, metavar="OCTETS", help="How long the IP packet is; 0: short.")
    ] = 0,
    packet: Annotated[
        str,
        typer.Option("--packet", metavar="FIELDS", help="Headers that are other: 'tcp,ip_src=10.1.0.66'."),
    ] = "",
    established: Annotated[
        bool, typer.Option("--established", help="Of an established connection, from the end that opened it.")
    ] = False,
    ct_state: Annotated[
        str, typer.Option("--ct-state", metavar="STATE", help="What conntrack says of it: 'est|rpl'.")
    ] = "",
    connection: Annotated[
        str,
        typer.Option(
            "--connection",
            metavar="FIELDS",
            help="What opened the connection that it is of; or, of an ICMP error, is about.",
        ),
    ] = "",
    live: Annotated[
        bool, typer.Option("--live", help="Packets that are dropped now, of these or of all, and why.")
    ] = False,
    count: Annotated[
        int | None,
        typer.Option(min=1, max=100_000, help="With --live: maximum number of kinds of packets."),
    ] = None,
    timeout: Annotated[
        float | None,
        typer.Option(
            "--timeout", min=0.1, max=3600, metavar="SECONDS", help="With --live: for so long; 10 without."
        ),
    ] = None,
    host: Annotated[
        str | None,
        typer.Option(
            "--host",
            metavar="HOST",
            help="Ask this host's daemon. With --live, watch only this host.",
            autocompletion=complete.hosts,
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Trace a packet and its reply through the switch: every flow on the way, and the one that decides.

    Exits with 2 where it does not arrive, or its answer does not; with --live, where something was dropped.
    This includes a packet that is lost because of a fault, such as an uplink without a carrier.
    """
    from vswitchctl.model.trace import TraceRequest, TraceView

    if live:
        watch(ctx, _live_query(ctx, source, to, packet), json, host)
        return
    if count is not None or timeout is not None:
        raise UserError("--count and --timeout say how long to look for packets", "add --live")
    if source is None:
        raise UserError("where does the packet come in?", "name it as FROM, or add --live")
    protocol, port = _asked(tcp, udp, sctp, icmp, frame)
    if version == 5:
        raise UserError("there is no IP version 5", "--ip 4 or --ip 6")
    request = TraceRequest(
        source=source, to=to, protocol=protocol, port=port, source_port=source_port, size=size,
        packet=packet,
        version=6 if version == 6 else 4 if version == 4 else None,
        established=established, ct_state=ct_state, connection=connection,
    )  # fmt: skip
    with context.client(ctx, host) as client:
        view = client.one("POST", "/trace", TraceView, request)
    if json:
        print_json(view)
    else:
        print_text(view.sentence)
        for title, way in (("there", view.forth), ("back", view.back)):
            if way is not None and way.hops:
                _print_way(title, way)
    if not view.delivered:
        raise typer.Exit(BLOCKED)


def _asked(
    tcp: int | None, udp: int | None, sctp: int | None, icmp: bool, frame: bool
) -> tuple[Protocol, int | None]:
    """The protocol of the packet and the port that it goes to. Raises UserError where there are two."""
    ports: tuple[tuple[Protocol, int | None], ...] = (("tcp", tcp), ("udp", udp), ("sctp", sctp))
    asked: list[tuple[Protocol, int | None]] = [(name, port) for name, port in ports if port is not None]
    asked += [("icmp", None)] if icmp else []
    asked += [("any", None)] if frame else []
    if len(asked) > 1:
        raise UserError(
            "a packet is of one protocol", "leave all but one of --tcp, --udp, --sctp, --icmp, --any out"
        )
    return asked[0] if asked else ("icmp", None)


OF_ONE_PACKET = (
    "tcp", "udp", "sctp", "icmp", "frame", "version", "size", "established", "ct_state", "connection",
)  # fmt: skip
"""Parameters that say what a packet is, which --live looks for by its headers."""


def _live_query(ctx: typer.Context, source: str | None, to: str | None, packet: str) -> LiveQuery:
    from vswitchctl.model.trace import LIVE_SECONDS, LiveQuery

    if any(ctx.params[name] not in (None, False, "") for name in OF_ONE_PACKET):
        raise UserError("--live looks for packets by --packet alone", "as --packet tcp,tcp_dst=80")
    seconds = ctx.params["timeout"] or LIVE_SECONDS
    return LiveQuery(source=source, to=to, packet=packet, count=ctx.params["count"], timeout=seconds)


def _print_way(title: str, way: Way) -> None:
    """Flows that pass everything on are many and say little: they are in --json."""
    print_lines(("", f"{title}: {way.packet}"))
    print_table(
        COLUMNS,
        (
            (
                "►" if number == way.decided else "",
                hop.bridge,
                hop.table,
                hop.words,
                _reason(hop),
            )
            for number, hop in enumerate(way.hops)
            if hop.match or number == way.decided or number == len(way.hops) - 1
        ),
    )


def _reason(hop: Hop) -> str:
    """'web-acl/acls/web rule 3 (web.yaml:31)'."""
    return " ".join(
        filter(
            None,
            (hop.entity, f"rule {hop.rule}" if hop.rule else "", f"({hop.source})" if hop.source else ""),
        )
    )
