"""The commands `acl record`, `acl suggest` and `acl clear-record`, for interfaces in audit mode."""

from typing import Annotated
from urllib.parse import quote

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption, OutOrFormatOption
from vswitchctl.cli.common.output import (
    note_line,
    print_document,
    print_json,
    print_table,
    print_text,
    warning_line,
)
from vswitchctl.cli.common.output_file import printed_to
lazy from vswitchctl.model.views.audit import AclAuditView, AuditEntryView, ClearedAuditView

COLUMNS = ("DIRECTION", "PEER", "NAME", "PROTOCOL", "PORT", "KIND", "COUNT", "ALLOWED NOW")

EndpointArgument = Annotated[
    str,
    typer.Argument(
        metavar="ENDPOINT",
        help="An interface in audit mode, as NODE, NODE:INTERFACE or NETWORK/DOMAIN.",
        autocompletion=complete.ends,
    ),
]
WideOption = Annotated[
    bool,
    typer.Option(
        "--wide",
        help="Allow the whole network of each peer. If a peer is outside the networks, allow any peer.",
    ),
]


def add_audit_commands(commands: typer.Typer) -> None:
    for command in (record, suggest, clear_record):
        commands.command()(command)


def record(ctx: typer.Context, endpoint: EndpointArgument, json: JsonOption = False) -> None:
    """List the traffic that the ACLs of an interface in audit mode would have denied.

    The exit code is 1 if the record is full or a host does not reply.

    The kind 'connection' counts the connections that a stateful rule or the default would deny. The other
    kinds count packets: 'stateless' those that a stateless rule would deny, 'invalid' those of no tracked
    connection, and 'non-ip' those that are neither IP nor ARP.
    """
    view = _read_audit(ctx, endpoint, wide=False)
    if json:
        print_json(view)
    elif view.entries:
        print_table(COLUMNS, map(_format_entry, view.entries))
    else:
        note_line(f"the record of {view.interface} is empty")
    _report_warnings(view)


def suggest(
    ctx: typer.Context,
    endpoint: EndpointArgument,
    wide: WideOption = False,
    output: OutOrFormatOption = None,
    json: JsonOption = False,
) -> None:
    """Print the ACLs of an interface in audit mode, with new rules that allow the recorded traffic.

    The command changes nothing. The exit code is 1 if the record is full or a host does not reply.
    """
    view = _read_audit(ctx, endpoint, wide=wide)
    with printed_to(output):
        if json:
            print_json(view)
        elif view.suggestions:
            print_document(view.text.rstrip())
        else:
            reason = "has no traffic that needs a new rule" if view.entries else "is empty"
            note_line(f"the record of {view.interface} {reason}")
    _report_warnings(view)


def clear_record(ctx: typer.Context, endpoint: EndpointArgument, json: JsonOption = False) -> None:
    """Clear the record of an interface in audit mode on all hosts. The interface stays in audit mode."""
    with context.client(ctx) as client:
        view = client.one("DELETE", _audit_path(endpoint), ClearedAuditView)
    if json:
        print_json(view)
    else:
        print_text(f"cleared the record of {view.interface} (deleted entries: {view.entries})")


def _audit_path(endpoint: str) -> str:
    return f"/acl-audits/{quote(endpoint, safe='')}"


def _read_audit(ctx: typer.Context, endpoint: str, *, wide: bool) -> AclAuditView:
    with context.client(ctx) as client:
        return client.one("GET", _audit_path(endpoint), AclAuditView, wide=wide)


def _format_entry(entry: AuditEntryView) -> tuple[str, ...]:
    port = "" if entry.icmp_type is None else f"type {entry.icmp_type}"
    if entry.port is not None:
        port = f"reply from {entry.port}" if entry.reply else str(entry.port)
    traffic = entry.direction, entry.peer, entry.peer_name, entry.protocol, port
    return *traffic, entry.kind, str(entry.count), "yes" if entry.allowed else "no"


def _report_warnings(view: AclAuditView) -> None:
    for warning in view.warnings:
        warning_line(warning)
    if view.full or view.missing_hosts:
        raise typer.Exit(1)
