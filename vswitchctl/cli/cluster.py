"""The `cluster` commands, which create a cluster, and add and remove its hosts."""

import sys
import time
from datetime import UTC, datetime
from typing import Annotated, Final

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, TimeoutOption, YesOption
from vswitchctl.cli.common.output import (
    ask_yes_or_no,
    can_ask,
    error_line,
    note_line,
    print_json,
    print_table,
    print_text,
    warning_line,
)
from vswitchctl.cli.maintenance import maintenance
from vswitchctl.errors import NotFound, Unreachable, UserError, VswitchctlError
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.api_client.client import quote_name
lazy from vswitchctl.cli.token import parse_lifetime
lazy from vswitchctl.cluster.daemons.ports import describe_ports, member_sockets
lazy from vswitchctl.cluster.database.members import check_reachable
lazy from vswitchctl.daemon import launch
lazy from vswitchctl.drivers.host_firewall import describe_opening_ports
lazy from vswitchctl.hosts.membership.address_change import AddressChange
lazy from vswitchctl.hosts.membership.administration import Administration
lazy from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
lazy from vswitchctl.hosts.membership.join_token import decode_token
lazy from vswitchctl.hosts.membership.setup import SAVED_SETTINGS, create_cluster, join_cluster
lazy from vswitchctl.hosts.membership.status import MembershipView, wait_for
lazy from vswitchctl.model.document.ovsdb_addresses import member_address
lazy from vswitchctl.settings import Settings

SETTLE_TIMEOUT: Final = scaled(120.0)

NEW_CA_EFFECT: Final = "remote API clients need the new ca.crt, and remote switches need new certificates"

group = typer.Typer(help="Create a cluster, and add, maintain and remove its hosts.", no_args_is_help=True)

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The name of the host in topology files.")]
ADDRESS_HELP: Final = (
    "The IP address at which the other hosts reach this host. Default: the setting peer_listen"
)


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="cluster")


@group.command()
def init(
    ctx: typer.Context,
    address: Annotated[
        str | None,
        typer.Option(
            "--address",
            metavar="ADDRESS",
            help=f"{ADDRESS_HELP}, or the source address of the default route.",
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Create a cluster with this host as its first member.

    The host keeps its topologies, and its daemon is restarted. If you have set up a cluster with the 'pki'
    and 'db' commands, run this command on the host that has the CA keys. All members then receive the keys.
    """
    settings = create_cluster(_settings_for_restart(ctx), address)
    launch.restart(settings, lambda _: None)
    ports = [port for _, port in member_sockets(DatabaseRole(settings).location(), from_member=True)]
    if json:
        print_json({"host": settings.host, "address": settings.peer_listen, "ports": ports})
    else:
        print_text(f"Initialized the cluster on host {settings.host} ({settings.peer_listen}).")
        print_text(f"Allow the TCP {describe_ports(ports)} between the hosts, in the firewall of each host.")
        firewall = describe_opening_ports()
        if firewall:
            print_text(firewall)
        print_text("To add a host, run: vswitchctl cluster invite NAME --eligible")


@group.command()
def invite(
    ctx: typer.Context,
    name: NameArgument,
    eligible: Annotated[
        bool,
        typer.Option(
            "--eligible",
            help=(
                "Allow the host to become a member. A member stores the database and the CA keys, and can "
                "change every topology."
            ),
        ),
    ] = False,
    expires: Annotated[
        str,
        typer.Option("--expires", metavar="TIME", help="The lifetime of the token, such as 10m, 12h or 2d."),
    ] = "1h",
    json: JsonOption = False,
) -> None:
    """Print a token with which one host can join the cluster.

    Run this command on a member. The token is valid once. A new invitation for the same name replaces the
    previous invitation.
    """
    deadline = int(time.time()) + parse_lifetime(expires)
    token = Administration(context.local_settings(ctx)).invite(name, deadline, eligible=eligible).encode()
    expiry = datetime.fromtimestamp(deadline, UTC)
    if json:
        print_json({"host": name, "token": token, "eligible": eligible, "expires": expiry})
        return
    print_text(token)
    note_line(
        f"paste the token into 'vswitchctl cluster join -' on host {name} before {expiry:%Y-%m-%d %H:%M} UTC"
    )
    if not eligible:
        note_line(f"host {name} will never become a member, because you did not give --eligible")


@group.command()
def join(
    ctx: typer.Context,
    token: Annotated[
        str,
        typer.Argument(
            metavar="TOKEN",
            help="The token from 'vswitchctl cluster invite', or - to read the token from standard input.",
        ),
    ],
    address: Annotated[
        str | None,
        typer.Option(
            "--address",
            metavar="ADDRESS",
            help=f"{ADDRESS_HELP}, or the source address of the route to the members.",
        ),
    ] = None,
    replace: Annotated[
        bool,
        typer.Option(
            "--replace", help="Join even if this host loses its own topologies, CA keys or previous cluster."
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Join this host to a cluster.

    The host takes the name in the token, and its daemon is restarted. The host's private keys are created on
    this host and never leave it.
    """
    previous = _settings_for_restart(ctx)
    invitation = decode_token(sys.stdin.readline() if token == "-" else token)  # noqa: S105 (not a secret)
    settings = join_cluster(
        previous, invitation, address, replace=replace, stop_daemon=lambda: launch.stop_daemon(previous)
    )
    try:
        check_reachable([member_address(relay) for relay in settings.database_remote().split(",")])
    except Unreachable as error:
        raise Unreachable(
            f"this host has joined, but cannot read the database: {error.message}",
            "open the port of the database between the hosts. The daemon then connects automatically",
        ) from error
    finally:
        launch.up(settings, lambda _: None)
    if json:
        print_json({"host": settings.host, "address": settings.peer_listen})
    else:
        print_text(f"Host {settings.host} ({settings.peer_listen}) has joined the cluster.")


@group.command("set-address")
def set_address(
    ctx: typer.Context,
    address: Annotated[
        str, typer.Argument(metavar="ADDRESS", help="The new IP address, which this host must already have.")
    ],
    members: Annotated[
        list[str] | None,
        typer.Option(
            "--member",
            metavar="NAME=ADDRESS",
            help=(
                "The new address of a member. If a majority of the members have new addresses, name each of "
                "these members."
            ),
        ),
    ] = None,
    timeout: TimeoutOption = SETTLE_TIMEOUT,
    json: JsonOption = False,
) -> None:
    """Give this host a new address in its cluster.

    The old address need not work any more. The cluster keeps its CAs and its data, and the daemon of this
    host is restarted. If the whole site has new addresses, run the command on every host, members first.

    If a host stays disconnected because its certificate expired while a member moved, run the command there
    with its unchanged address, and give the member's new address with --member. A join token contains the
    members' addresses, so invite a waiting host again if all of them have changed.
    """
    old_settings = _settings_for_restart(ctx)
    change = AddressChange(old_settings, address, _parse_members(members or []))
    # A daemon that was stopped is always started again. After an error, it keeps the old settings.
    settings = old_settings
    is_daemon_stopped = False

    def stop_daemon() -> None:
        nonlocal is_daemon_stopped
        launch.stop_daemon(old_settings)
        is_daemon_stopped = True

    try:
        is_complete = change.run(stop_daemon)
        settings = change.settings
    finally:
        if is_daemon_stopped:
            launch.up(settings, lambda _: None)
    if is_complete:
        _wait_until_ready(settings, timeout)
    if json:
        print_json({"host": settings.host, "address": settings.peer_listen, "complete": is_complete})
        return
    print_text(f"Host {settings.host} now has the address {settings.peer_listen}.")
    if not is_complete:
        note_line(
            "the cluster accepts changes again when a majority of the members have run this command. Run it "
            "on every host, and then run: vswitchctl cluster status --wait"
        )


def _settings_for_restart(ctx: typer.Context) -> Settings:
    """Return the settings for a command that restarts the daemon. Raise UserError if it could not do so."""
    settings = context.local_settings(ctx)
    launch.check_can_restart(settings, to_save=SAVED_SETTINGS)
    return settings


def _parse_members(texts: list[str]) -> dict[str, str]:
    members: dict[str, str] = {}
    for text in texts:
        name, separator, address = text.partition("=")
        if not separator or name in members:
            raise UserError(
                f"cannot use the option --member {text}",
                "name each member once, as in --member hv2=192.0.2.2",
            )
        members[name] = address
    return members


def _wait_until_ready(settings: Settings, timeout: float) -> None:
    """Wait until this host works at its new address. Raises Unreachable."""
    new_address = str(configured_location(settings).ip)

    def is_ready(view: MembershipView) -> bool:
        return any(
            host.name == settings.host and host.address == new_address and host.state == "ready"
            for host in view.hosts
        )

    view = wait_for(settings, is_ready, timeout)
    if not is_ready(view):
        raise Unreachable(
            f"this host has its new address, but is not ready: {'; '.join(view.problems)}",
            "to follow the progress, run: vswitchctl cluster status --wait",
        )


@group.command()
def status(
    ctx: typer.Context,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until all hosts are ready.")] = False,
    timeout: TimeoutOption = SETTLE_TIMEOUT,
    json: JsonOption = False,
) -> None:
    """Show the hosts of the cluster, their roles and the open invitations.

    A host is ready if the other hosts reach its ports, and if its daemon is connected to the database. The
    exit code is 1 if a host is not ready, or if the cluster is changing its members or its CAs. A host that
    is off for maintenance counts only with --wait, which waits for its return.

    To check the networks instead, use 'vswitchctl status'.
    """
    view = wait_for(context.local_settings(ctx), _is_complete, timeout if wait else 0)
    absent = [host.name for host in view.hosts if host.absent]
    if wait and absent:
        problem = f"these hosts have not returned from their maintenance: {', '.join(absent)}"
        view = view.model_copy(update={"problems": (*view.problems, problem)})
    if json:
        print_json(view)
    else:
        _print_status(view)
    if view.problems:
        raise typer.Exit(1)


def _is_complete(view: MembershipView) -> bool:
    return not view.problems and not any(host.absent for host in view.hosts)


def _print_status(view: MembershipView) -> None:
    if view.role == "standalone":
        print_text("This host belongs to no cluster. To create a cluster, run: vswitchctl cluster init")
    rows: list[tuple[str, ...]] = []
    for host in view.hosts:
        state = f"{host.state}, in maintenance" if host.maintenance else host.state
        rows.append((host.name, host.address, host.role, state))
    for invitation in view.invitations:
        role = "eligible" if invitation.eligible else "host"
        rows.append((invitation.name, "", role, f"invited until {invitation.expires:%Y-%m-%d %H:%M} UTC"))
    if rows:
        print_table(("HOST", "ADDRESS", "ROLE", "STATE"), rows)
    for warning in view.warnings:
        warning_line(warning)
    for problem in view.problems:
        error_line(problem)


group.command()(maintenance)


@group.command()
def remove(
    ctx: typer.Context,
    name: NameArgument,
    yes: YesOption = False,
    timeout: TimeoutOption = SETTLE_TIMEOUT,
    json: JsonOption = False,
) -> None:
    """Remove a host and revoke its certificates, or withdraw an invitation.

    Run this command on another member. The cluster replaces the CA of the hosts. If the host has ever been a
    member, the cluster also replaces the CA of the members. The networks keep forwarding packets.
    """
    settings = context.local_settings(ctx)
    administration = Administration(settings)
    kind = administration.find(name)
    if kind == "invited":
        administration.withdraw(name)
        message = f"Withdrew the invitation of host {name}."
        notes = []
    else:
        # If the host was removed earlier, only the steps after the removal are repeated.
        if kind == "host":
            administration.check_removal(name)
            _confirm_removal(name, yes)
            administration.remove(name)
        message = f"Removed host {name} and revoked its certificates."
        cluster_warnings = _wait_for_rotation(settings, timeout)
        report_notes = _forget_host(ctx, name)
        notes = [NEW_CA_EFFECT, *cluster_warnings, *report_notes]
    if json:
        print_json({"removed": name, "notes": notes})
        return
    print_text(message)
    for note in notes:
        note_line(note)


def _confirm_removal(name: str, yes: bool) -> None:
    if yes:
        return
    effect = f"removing host {name} replaces the CA, so {NEW_CA_EFFECT}"
    if not can_ask():
        raise UserError(effect, "add --yes to remove the host")
    ask_yes_or_no(f"{effect}. Continue?", abort=True)


def _wait_for_rotation(settings: Settings, timeout: float) -> list[str]:
    """Wait until the old CA is retired, and return the warnings about the cluster. Raises Unreachable."""
    view = wait_for(settings, lambda view: not view.rotating, timeout)
    if view.rotating:
        raise Unreachable(
            "the host is removed, but its certificates work until the members have replaced the CA",
            "check that the daemons of the members are running, then run: vswitchctl cluster status --wait",
        )
    return list(view.warnings)


def _forget_host(ctx: typer.Context, name: str) -> list[str]:
    """Delete the reports of a removed host, and return a note if the reports must stay."""
    try:
        with context.client(ctx) as client:
            client.send("DELETE", f"/hosts/{quote_name(name)}")
    except NotFound:
        return []
    except VswitchctlError as error:
        return [
            f"{error.message}. Invite a replacement with the same name, or delete the host from the "
            f"topologies and run: vswitchctl host forget {name}"
        ]
    return []
