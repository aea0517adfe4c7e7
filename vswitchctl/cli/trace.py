"""The `trace` command, which shows a packet's path and the rule that allows or drops the packet."""

from typing import Annotated, Any, Literal, cast

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json
from vswitchctl.cli.trace_live import EXIT_BLOCKED, watch
from vswitchctl.cli.trace_text import print_flows, print_probe, print_stages
from vswitchctl.errors import UserError
lazy from vswitchctl.model.views.trace import LIVE_SECONDS, LiveQuery, Protocol, TraceRequest, TraceView


def _port_option(protocol: str) -> Any:
    return typer.Option(
        min=0,
        max=65535,
        metavar="PORT",
        show_default=False,
        help=f"Trace a packet of the protocol {protocol}. PORT is the packet's destination port.",
    )


def trace(
    ctx: typer.Context,
    source: Annotated[
        str | None,
        typer.Argument(
            metavar="FROM",
            help=(
                "The place where the packet enters the network. Give an endpoint (web1:eth0), an inside or "
                "outside IP address, 'outside' for the internet, 'host', "
                "a node, an uplink, a Linux bridge or a network device. To give a VM, you can "
                "write NETWORK/DOMAIN. If you give an Open vSwitch bridge, also set in_port in --packet."
            ),
            autocompletion=complete.ends,
        ),
    ] = None,
    to: Annotated[
        str | None,
        typer.Argument(
            metavar="[TO]",
            help=(
                "The destination of the packet. Give an endpoint, the node of an endpoint, an IP address, "
                "'outside', a DNS name, or a VM in the form NETWORK/DOMAIN. Default: the destination in "
                "--packet."
            ),
            autocompletion=complete.ends,
        ),
    ] = None,
    tcp: Annotated[int | None, _port_option("TCP")] = None,
    udp: Annotated[int | None, _port_option("UDP")] = None,
    sctp: Annotated[int | None, _port_option("SCTP")] = None,
    icmp: Annotated[
        bool, typer.Option("--icmp", help="Trace an ICMP echo request (ping). This is the default.")
    ] = False,
    frame: Annotated[bool, typer.Option("--any", help="Trace an Ethernet frame that is not IP.")] = False,
    version: Annotated[
        int | None,
        typer.Option(
            "--ip",
            min=4,
            max=6,
            metavar="VERSION",
            help="The IP version, 4 or 6. Default: 4 if both endpoints have an IPv4 address.",
        ),
    ] = None,
    source_port: Annotated[
        int,
        typer.Option(
            min=0,
            max=65535,
            metavar="PORT",
            help="The source port. Give the port of an open connection to trace a packet of that connection.",
        ),
    ] = 50000,
    size: Annotated[
        int,
        typer.Option(
            min=0,
            max=65535,
            metavar="BYTES",
            help="The length of the IP packet in bytes. The value 0 traces a short packet.",
        ),
    ] = 0,
    packet: Annotated[
        str,
        typer.Option(
            "--packet",
            metavar="FIELDS",
            help=(
                "The header fields of the packet to trace, such as 'tcp,ip_src=10.1.0.66'. With --live, "
                "only packets that match these fields are shown."
            ),
        ),
    ] = "",
    established: Annotated[
        bool,
        typer.Option(
            "--established",
            help="Trace a packet of an established connection that was opened by the endpoint FROM.",
        ),
    ] = False,
    ct_state: Annotated[
        str,
        typer.Option(
            "--ct-state",
            metavar="STATE",
            help="Assume this connection tracking state, for example 'est|rpl'.",
        ),
    ] = "",
    connection: Annotated[
        str,
        typer.Option(
            "--connection",
            metavar="FIELDS",
            help=(
                "The header fields of the first packet of the connection. To trace an ICMP error, "
                "specify the header fields of the connection that caused the error."
            ),
        ),
    ] = "",
    send: Annotated[bool, typer.Option("--send", help="Also send the real packet from FROM's port.")] = False,
    live: Annotated[
        bool,
        typer.Option("--live", help="Show the real packets that are being dropped now, and the reasons."),
    ] = False,
    count: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=100_000,
            help=(
                "The maximum number of drops that --live reports before it stops. Dropped packets that "
                "match the same datapath flow count as one drop."
            ),
        ),
    ] = None,
    timeout: Annotated[
        float | None,
        typer.Option(
            "--timeout",
            min=0.1,
            max=3600,
            metavar="SECONDS",
            help="With --live, stop after this many seconds. Default: 10.",
        ),
    ] = None,
    host: Annotated[
        str | None,
        typer.Option(
            "--host",
            metavar="HOST",
            help="Send the request to this host's daemon. With --live, watch only this host.",
            autocompletion=complete.hosts,
        ),
    ] = None,
    verbose: Annotated[
        bool,
        typer.Option(
            "--verbose",
            "-v",
            help=(
                "Print the matching OpenFlow flows instead of the stages. Flows that only pass every packet "
                "on are hidden, but --json includes them."
            ),
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Show whether a packet and its reply would arrive, and which rule decides.

    The command prints one line for each stage of the packet's path, and then the verdict. It sends the
    packet only with --send. However, it looks up a DNS name as the source would, so a rule for that name then
    allows the addresses in the reply.

    The exit code is 2 if the packet or its reply is dropped. The exit code is also 2 if a network fault would
    cause the loss of the packet or its reply. An example of a network fault is an uplink that has no carrier.
    With --live, the exit code is 2 if any packet was dropped. The exit code is 1 if the trace cannot follow
    the packet, for example through the action NORMAL of another program's flow. With --send, it is 2 if
    the packet is refused or gets no answer, and 1 if it could not be sent or observed.
    """
    if live:
        watch(ctx, _live_query(ctx, source, to, packet), json, host)
        return
    if count is not None or timeout is not None:
        raise UserError("--count and --timeout work only together with --live", "add --live")
    if source is None:
        raise UserError(
            "the command needs the source of the packet",
            "give the source as the argument FROM, or add --live",
        )
    protocol, port = _select_protocol(tcp, udp, sctp, icmp, frame)
    if version == 5:
        raise UserError("there is no IP version 5", "use --ip 4 or --ip 6")
    request = TraceRequest(
        source=source,
        to=to,
        protocol=protocol,
        port=port,
        source_port=source_port,
        size=size,
        packet=packet,
        version=cast("Literal[4, 6] | None", version),
        established=established,
        ct_state=ct_state,
        connection=connection,
    )
    with context.client(ctx, host) as client:
        view = client.one("POST", "/probes" if send else "/trace", TraceView, request)
    if json:
        print_json(view)
    elif verbose:
        print_flows(view)
    else:
        print_stages(view, offers_send=not send and protocol in ("tcp", "icmp"))
    if view.probe and not json:
        print_probe(view.probe)
    if view.probe and (view.delivered or view.probe.outcome != "not-sent"):
        raise typer.Exit({"answered": 0, "unknown": 1, "not-sent": 1}.get(view.probe.outcome, EXIT_BLOCKED))
    last_path = view.obstacle or view.back or view.forth
    if view.uncertain or last_path.verdict == "unknown":
        raise typer.Exit(1)
    if not view.delivered:
        raise typer.Exit(EXIT_BLOCKED)


def _select_protocol(
    tcp: int | None, udp: int | None, sctp: int | None, icmp: bool, frame: bool
) -> tuple[Protocol, int | None]:
    """Return the protocol and destination port. Raise UserError if the options select several protocols."""
    ports: tuple[tuple[Protocol, int | None], ...] = (("tcp", tcp), ("udp", udp), ("sctp", sctp))
    selected: list[tuple[Protocol, int | None]] = [(name, port) for name, port in ports if port is not None]
    if icmp:
        selected.append(("icmp", None))
    if frame:
        selected.append(("any", None))
    if len(selected) > 1:
        raise UserError(
            "the options select more than one protocol for the packet",
            "give only one of --tcp, --udp, --sctp, --icmp and --any",
        )
    return selected[0] if selected else ("icmp", None)


SINGLE_PACKET_OPTIONS = (
    "tcp", "udp", "sctp", "icmp", "frame", "version", "size", "established", "ct_state", "connection",
    "send",
)  # fmt: skip
"""The options that describe a single packet to trace, and therefore cannot be combined with --live."""


def _live_query(ctx: typer.Context, source: str | None, to: str | None, packet: str) -> LiveQuery:
    defaults = {parameter.name: parameter.default for parameter in ctx.command.params}
    if any(ctx.params[name] != defaults[name] for name in SINGLE_PACKET_OPTIONS):
        raise UserError(
            (
                "you cannot combine --live with options that describe a single packet. Use --packet to "
                "filter by header fields"
            ),
            "use a filter such as --packet tcp,tcp_dst=80",
        )
    seconds = ctx.params["timeout"] or LIVE_SECONDS
    return LiveQuery(source=source, to=to, packet=packet, count=ctx.params["count"], timeout=seconds)
