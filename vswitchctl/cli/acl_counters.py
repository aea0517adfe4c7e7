"""The `acls` command, which shows the ACL rules with their hit counters, or the ACL log."""

from collections.abc import Iterator, Sequence, Set
from typing import Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json, print_lines, print_table
from vswitchctl.cli.common.topology_argument import applied_names, is_file, topology_name
from vswitchctl.errors import NotFound, RetryableError, UserError
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.api_client.reconnect import Reconnect
lazy from vswitchctl.cli.common.host_logs import HostLogs, print_as_data
lazy from vswitchctl.model.views.acls import AclLogLine, AclRuleView, LearnedAddressView
lazy from vswitchctl.topology.similar_names import suggest_name

COLUMNS = ("ACL", "RULE", "DIRECTION", "ACTION", "MATCH", "PACKETS", "BYTES", "DESCRIPTION", "SOURCE")

NAME_COLUMNS = ("NETWORK", "PEER", "NAME", "ANSWER", "STATE", "SECONDS", "HOST")

LOG_POLL_TIMEOUT = 5.0
"""The long-polling timeout for new ACL log lines, in seconds. The daemon allows no longer timeout."""


def acls(
    ctx: typer.Context,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]",
            help=(
                "The ACL to show, as NAME or TOPOLOGY/NAME. To show all ACLs of a topology, give the name "
                "or the file of the topology. Default: all ACLs."
            ),
            autocompletion=complete.acls,
        ),
    ] = None,
    host: complete.HostOption = None,
    log: Annotated[
        bool,
        typer.Option(
            "--log", help="Show the packets that matched a rule with logging enabled, oldest first."
        ),
    ] = False,
    follow: Annotated[
        bool,
        typer.Option("--follow", help="With --log, keep running and print new packets as they are logged."),
    ] = False,
    names: Annotated[
        bool,
        typer.Option(
            "--names",
            help=(
                "Show the addresses that were learned for the rules' DNS names. The state 'alias' marks the "
                "target of a CNAME record, and 'refused' an address that stays blocked."
            ),
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Show the ACL rules with their hit counters.

    The counters show the packets and bytes that have matched each rule since the rule was installed in the
    switch.
    """
    if follow and not log:
        raise UserError("--follow works only together with --log", "add --log")
    if names and log:
        raise UserError("--names and --log show different lists", "give only one of them")
    with context.client(ctx) as client:
        if names:
            _print_learned_addresses(client, name, json)
            return
        if not log:
            print_rules(_select_rules(client, name), json)
            return
        selected_acls = None
        if name is not None:
            selected_acls = {(view.topology, view.acl) for view in _select_rules(client, name)}
    # The log is read through clients of its own, so the client above is no longer needed.
    _print_log(ctx, selected_acls, follow, json)


def _print_log(ctx: typer.Context, acls: Set[tuple[str, str]] | None, follow: bool, json: bool) -> None:
    """Print the log lines of `acls`, which are (topology, ACL) pairs, or of all ACLs if it is None."""
    logs = HostLogs(ctx, lambda client: client.acl_log())
    found = logs.follow(_follow_log) if follow else logs.stored()
    selected = ((host, line) for host, line in found if acls is None or (line.topology, line.acl) in acls)
    if json:
        print_as_data(selected, is_stream=follow)
        return
    for host, line in selected:
        print_lines([log_text(line, logs.label(host))])


def _select_rules(client: Client, name: str | None) -> tuple[AclRuleView, ...]:
    """Return the ACL rules that belong to `name`, which is an ACL, a topology or a topology file.

    If an ACL and a topology have the same name, the ACL takes precedence.
    """
    rules = client.acls()
    if name is None:
        return rules
    selected = tuple(rule for rule in rules if name in (rule.acl, f"{rule.topology}/{rule.acl}"))
    if selected:
        return selected
    if name in applied_names(client) or is_file(name):
        topology = topology_name(client, name)
        return tuple(rule for rule in rules if rule.topology == topology)
    # The name may also have the form FILE/ACL, as in 'shop.yaml/web'.
    file, _, acl = name.rpartition("/")
    if is_file(file):
        return _select_rules(client, f"{topology_name(client, file)}/{acl}")
    # Accept `vswitchctl acls list`, unless an ACL or a topology has that name.
    if name == "list":
        return rules
    acl_names = {rule.acl for rule in rules} | {f"{rule.topology}/{rule.acl}" for rule in rules}
    raise NotFound(
        f"there is no ACL named '{name}'",
        suggest_name(name, sorted(acl_names), "choose from") or "to list the ACLs, run: vswitchctl acls",
    )


def print_rules(views: Sequence[AclRuleView], json: bool = False) -> None:
    """Print ACL rules with their counters."""
    if json:
        print_json(views)
        return
    rows = (
        (
            f"{view.topology}/{view.acl}",
            str(view.number),
            view.direction,
            view.action,
            view.words,
            str(view.packets),
            str(view.bytes),
            view.description,
            view.source or "",
        )
        for view in views
    )
    print_table(COLUMNS, rows)


def _print_learned_addresses(client: Client, name: str | None, json: bool) -> None:
    views = client.list("/acls/names", LearnedAddressView)
    if name is not None:
        selected = {(rule.topology, peer) for rule in _select_rules(client, name) for peer in rule.dns}
        views = tuple(view for view in views if (view.topology, view.peer) in selected)
    if json:
        print_json(views)
        return
    rows = (
        (
            f"{view.topology}/{view.network}",
            view.peer,
            view.name,
            view.answer,
            view.state,
            str(view.seconds),
            view.host,
        )
        for view in views
    )
    print_table(NAME_COLUMNS, rows)


def _follow_log(client: Client, reconnect: Reconnect) -> Iterator[AclLogLine]:
    """Yield the existing lines of one host's ACL log, and then the new lines as they arrive."""
    last_line: AclLogLine | None = None
    disconnected = False
    while True:
        try:
            # If the last line is gone after a disconnection, the daemon may have restarted. That resets the
            # log's sequence numbers, so read the log from the start.
            if disconnected and last_line not in client.acl_log():
                last_line = None
            last_number = last_line.number if last_line else 0
            lines = client.acl_log(last_number, LOG_POLL_TIMEOUT)
        except RetryableError as error:
            disconnected = True
            reconnect.lost(error)
            continue
        reconnect.reached()
        disconnected = False
        yield from lines
        if lines:
            last_line = lines[-1]


def log_text(line: AclLogLine, host_label: str = "") -> str:
    """Format an entry of the ACL log as one line of text.

    Example: '2026-01-31T12:00:00Z shop/web 2 reject in web:eth0: tcp 10.1.0.22:40000 > 10.1.0.11:81'.
    """
    timestamp = f"{line.time:%Y-%m-%dT%H:%M:%SZ}"
    rule = " ".join(
        (f"{line.topology}/{line.acl}", str(line.rule), line.verdict, line.direction, line.interface)
    )
    description = f" ({' '.join(line.description.split())})" if line.description else ""
    omitted_note = (
        f" [earlier packets that were not logged because of the log rate limit: {line.left_out}]"
        if line.left_out
        else ""
    )
    source = f" ({line.source})" if line.source else ""
    audit_note = " [audit mode, not enforced]" if line.audit else ""
    return f"{timestamp} {host_label}{rule}: {line.packet}{description}{source}{audit_note}{omitted_note}"
