"""The `conns` command, which lists or deletes the conntrack entries of interfaces with ACLs or NAT."""

from typing import Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption, YesOption
from vswitchctl.cli.common.output import (
    ask_yes_or_no,
    print_json,
    print_table,
    print_text,
    print_views,
    warning_line,
)
from vswitchctl.errors import UserError
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.connections import ConnectionView, EndsView, FlushView

COLUMNS = ("INTERFACE", "", "CONNECTION", "STATE", "EXPIRES", "ACLS")


def conns(
    ctx: typer.Context,
    interface: Annotated[
        str | None,
        typer.Argument(
            metavar="[INTERFACE]",
            help="Select only the connections of this endpoint (such as web1:eth0) or node.",
            autocompletion=complete.ends,
        ),
    ] = None,
    topology: complete.TopologyOption = None,
    tenant: complete.TenantOption = None,
    network: complete.NetworkOption = None,
    protocol: Annotated[
        str | None,
        typer.Option(help="Select only the connections of this protocol: tcp, udp, icmp, icmpv6 or sctp."),
    ] = None,
    address: Annotated[
        str | None,
        typer.Option(
            "--address",
            metavar="ADDRESS",
            help=(
                "Select only the connections whose source or destination is this IP address or is in this "
                "subnet."
            ),
        ),
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            min=0, max=65535, help="Select only the connections with this source or destination port."
        ),
    ] = None,
    state: Annotated[
        str | None,
        typer.Option(help="Select only the TCP connections in this state, such as ESTABLISHED or SYN_SENT."),
    ] = None,
    host: complete.HostOption = None,
    flush: Annotated[
        bool,
        typer.Option(
            "--flush",
            help=(
                "Delete the selected connections on this host, or on the host that --host names. The "
                "command asks for confirmation first."
            ),
        ),
    ] = False,
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """List or delete tracked connections.

    Connections are tracked only for interfaces that have ACLs or are behind NAT.
    """
    query = {
        "interface": interface,
        "topology": topology,
        "tenant": tenant,
        "network": network,
        "protocol": protocol,
        "address": address,
        "port": port,
        "state": state,
    }
    if flush and host is None:
        context.invocation(ctx).host = "."  # Without --host, flush only the local host's entries.
    with context.client(ctx) as client:
        views = client.list("/connections", ConnectionView, **query)
        if not flush:
            if json:
                print_json(views)
            else:
                print_views(COLUMNS, map(_connection_row, views), views)
            return
        if not any(value is not None for value in query.values()):
            raise UserError(
                "--flush needs a filter that selects the connections to delete",
                "give an interface, or an option such as --tenant or --address",
            )
        if not yes:
            if json:
                raise UserError("the command cannot ask for confirmation when --json is given", "add --yes")
            print_table(COLUMNS, map(_connection_row, views))
            if not views or not ask_yes_or_no(f"Delete {counted(len(views), 'connection')}?"):
                return
        result = client.one("DELETE", "/connections", FlushView, **query)
    if json:
        print_json(result)
        return
    print_text(f"{counted(result.flushed, 'connection')} deleted")
    if result.left:
        warning_line(f"{counted(result.left, 'connection')} could not be deleted: {result.reason}")


def _connection_row(view: ConnectionView) -> tuple[str, ...]:
    arrow = {"in": "←", "out": "→"}.get(view.direction, "")
    state = "denied" if view.denied else view.state.lower()
    expires = "" if view.timeout is None else f"{view.timeout} s"
    return view.interface, arrow, _format_connection(view), state, expires, " + ".join(view.acls)


def _format_connection(view: ConnectionView) -> str:
    """Format a connection, such as 'tcp 10.1.0.21:40000 > 10.1.0.11:80'.

    For a NAT connection, the text also contains the translated addresses.
    """
    original = view.original
    reply = view.reply
    source = _format_address(original.source, original.source_port)
    text = f"{view.protocol} {source} > {_format_destination(original)}"
    if not view.router:
        return text
    # Replies are addressed to the translated source, and come from the translated destination.
    translated_source = _format_address(reply.destination, reply.destination_port)
    if translated_source != source:
        text += f" as {translated_source}"
    translated_destination = _format_address(reply.source, reply.source_port)
    if translated_destination != _format_address(original.destination, original.destination_port):
        text += f" to {translated_destination}"
    return text


def _format_destination(ends: EndsView) -> str:
    if ends.icmp_type is not None:
        return f"{ends.destination} type {ends.icmp_type}"
    return _format_address(ends.destination, ends.destination_port)


def _format_address(address: str, port: int | None) -> str:
    if port is None:
        return address
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
