"""The `db` commands, which manage the topology database: clustering, backups, compaction and upgrades."""

import os
from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, YesOption
from vswitchctl.cli.common.output import (
    ask_yes_or_no,
    can_ask,
    error_line,
    note_line,
    print_json,
    print_lines,
    print_table,
    print_text,
    warning_line,
)
from vswitchctl.cli.plan import VerboseOption
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.cli.restore_plan import refuse_unreadable, show_restore_plans
lazy from vswitchctl.cluster.backups.backup import DatabaseMaintenance
lazy from vswitchctl.cluster.backups.daily import take_daily_backup
lazy from vswitchctl.cluster.backups.stand_in import stand_in
lazy from vswitchctl.cluster.daemons.ports import find_listening_servers
lazy from vswitchctl.cluster.database.faults import faults
lazy from vswitchctl.cluster.database.members import Cluster
lazy from vswitchctl.daemon import launch
lazy from vswitchctl.diagnostics.doctor.hosts import SPLIT_REMEDY, describe_split_brain, problem_texts
lazy from vswitchctl.intent.copies.restore import Restore, Restored
lazy from vswitchctl.model.views.database import FAILED, ClusterView, MemberView
lazy from vswitchctl.model.views.health import Health
lazy from vswitchctl.settings import Settings

COLUMNS = ("MEMBER", "ID", "ROLE", "REACHABLE", "")

group = typer.Typer(help="Manage the intent database, its cluster and its backups.", no_args_is_help=True)

AddressArgument = Annotated[
    str,
    typer.Argument(
        metavar="ADDRESS",
        help=(
            "The address at which the other members of the database cluster connect to this host. The "
            "default port is 6643."
        ),
    ),
]


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="db")


@group.command()
def init(
    ctx: typer.Context,
    address: AddressArgument,
    recover: Annotated[
        bool,
        typer.Option(
            "--recover",
            help=(
                "Start a new cluster from the data of this member. Use this option only if the old cluster "
                "has permanently lost the majority of its members."
            ),
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Make this host's database the first member of a cluster.

    The database keeps all its topologies. To add another host, run 'vswitchctl db join' on that host.
    """
    backup_file = _cluster(ctx).init(address, recover=recover)
    _print_result(
        json,
        {"address": address, "before": backup_file},
        (
            "the database is now a cluster with one member; to add another host, run 'vswitchctl db join' "
            "on that host"
        ),
        backup_file,
    )


@group.command()
def join(
    ctx: typer.Context,
    address: AddressArgument,
    members: Annotated[
        list[str],
        typer.Argument(
            metavar="MEMBER...",
            help="The addresses of hosts that are already members of the database cluster.",
        ),
    ],
    replace: Annotated[
        bool,
        typer.Option(
            "--replace",
            help=(
                "Replace this host's database with the cluster's database. Topologies that the cluster "
                "does not have are deleted from this host."
            ),
        ),
    ] = False,
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """Make this host a member of an existing cluster.

    A cluster of three members survives the loss of one member, and a cluster of five survives the loss of
    two.
    """
    cluster = _cluster(ctx)
    if replace and not yes:
        _confirm_losses(cluster, members)
    backup_file = cluster.join(address, members, replace=replace)
    _print_result(
        json, {"address": address, "before": backup_file}, "this host is a member of the cluster", backup_file
    )


def _confirm_losses(cluster: Cluster, members: list[str]) -> None:
    """Ask for confirmation if joining the cluster would delete topologies from this host.

    Raise UserError if confirmation is needed and standard input is not a terminal.
    """
    try:
        lost = cluster.missing_topologies(members)
    except VswitchctlError as error:
        raise UserError(
            f"cannot compare the topologies of this host with the topologies of the cluster: {error.message}",
            (
                "add --yes to join the cluster anyway. This host then loses every topology that the "
                "cluster does not have"
            ),
        ) from error
    if not lost:
        return
    message = (
        "joining the cluster would delete these topologies from this host, because the cluster does not "
        f"have them: {', '.join(lost)}"
    )
    if not can_ask():
        raise UserError(
            message,
            (
                "apply these topologies to the cluster first and then join again, or add --yes to delete "
                "the topologies"
            ),
        )
    ask_yes_or_no(f"{message}. Continue?", abort=True)


@group.command()
def leave(
    ctx: typer.Context,
    member: Annotated[
        str | None,
        typer.Option(
            "--member",
            metavar="MEMBER",
            help=(
                "Remove a permanently lost member from the database cluster, instead of removing this "
                "host. Give the address or ID of the lost member."
            ),
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Remove this host from the cluster.

    If this host is the last member, its database becomes a standalone database.
    """
    cluster = _cluster(ctx)
    if member is not None:
        cluster.remove(member)
        _print_result(json, {"left": member}, f"{member} is no longer a member of the cluster")
        return
    backup_file = cluster.leave()
    was_last_member = backup_file is None
    if was_last_member:
        message = "this host was the last member, so the database is now a standalone database again"
    else:
        message = "this host has left the cluster"
    _print_result(json, {"left": "here", "before": backup_file}, message, backup_file)
    if not was_last_member and not context.settings(ctx).has_joined_cluster:
        note_line(
            "the networks of this host keep working. The daemon now needs a remote connection to the "
            "cluster's database; set VSWITCHCTL_INTENT_REMOTE to the addresses of the cluster members, "
            "and restart the daemon"
        )


@group.command()
def status(ctx: typer.Context, json: JsonOption = False) -> None:
    """Show the members of the database cluster and their roles.

    The output shows which member is the leader, and which members are reachable. The exit code is 1 if the
    cluster has no majority.
    """
    view = _cluster(ctx).status()
    if json:
        print_json(view)
    else:
        print_text(_format_summary(view))
        if view.members:
            print_table(COLUMNS, (_member_row(member) for member in view.members))
        listening = find_listening_servers(member.address for member in view.members if not member.reachable)
        for fault in faults(view, listening, context.settings(ctx).has_joined_cluster):
            print_fault = error_line if fault.severity is Health.DOWN else warning_line
            print_fault(fault.text)
        is_standalone = view.kind == "file"
        if not is_standalone:
            _report_other_hosts(ctx)
    if not view.writable:
        raise typer.Exit(1)


def _report_other_hosts(ctx: typer.Context) -> None:
    """Ask the daemon about the other hosts' databases, and print any faults, such as a split brain."""
    try:
        with context.client(ctx) as client:
            hosts = client.hosts()
    except VswitchctlError as error:
        note_line(f"cannot check whether the other hosts use the same database: {error.message}")
        return
    for problem in problem_texts(hosts, context.settings(ctx).host):
        warning_line(problem)
    split = describe_split_brain({view.name: (view.database, view.address) for view in hosts})
    if split:
        error_line(f"{split}; {SPLIT_REMEDY}")


@group.command()
def backup(
    ctx: typer.Context,
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="The backup file to create. Only root can read the file.")
    ],
    json: JsonOption = False,
) -> None:
    """Write a backup of the database to a file.

    The database and the daemon keep running during the backup.
    """
    if file.exists():
        raise UserError(f"the file {file} already exists", "choose another file")
    _maintenance(ctx).backup(file)
    _print_result(json, {"file": file}, f"{file}: {file.stat().st_size:,} bytes")


@group.command("daily-backup")
def daily_backup(ctx: typer.Context, json: JsonOption = False) -> None:
    """Add a backup to the directory backups in the state directory, and delete old ones.

    A systemd timer runs this command every day. It keeps the latest backup, and the first of each of the last
    14 days that have one. It does nothing if this host is not a member, or if the database has no topology.
    """
    outcome = take_daily_backup(_load_settings_as_root(ctx))
    _print_result(json, {"file": outcome.file}, outcome.summary)


@group.command()
def restore(
    ctx: typer.Context,
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="A backup file that 'vswitchctl db backup' wrote.")
    ],
    yes: YesOption = False,
    force: Annotated[
        bool,
        typer.Option("--force", help="Restore even if a host refuses a topology, as for a device in use."),
    ] = False,
    with_tokens: Annotated[
        bool,
        typer.Option(
            "--with-tokens",
            help="Also restore the API tokens that this database does not know, as after a total loss.",
        ),
    ] = False,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Restore the topologies, the tokens and the history from a backup, and discard the current data.

    All hosts then change their networks to match the restored topologies. The address of each joined VM is
    reserved until the VM comes back, on any host. A token that was revoked after the backup stays revoked.
    A token that this database does not know returns only with --with-tokens. The command first shows the plan
    of each topology and what it cannot bring back, and asks for confirmation unless you give --yes or --json.
    It saves the previous contents in a file.

    A single host takes over the topologies of the backup's host. If they list that host's name, this host
    takes the name, unless it has the setting 'host'. If its database is too damaged to start, the command
    replaces the database and starts the daemon.
    """
    settings = launch.running_settings(_load_settings_as_root(ctx))
    with stand_in(settings) as substitute:
        restoring = Restore(settings, file, substitute, with_tokens=with_tokens)
        current, restored = restoring.read_topologies()
        refuse_unreadable(restored, restoring.read_other_hosts())
        show_restore_plans(settings.api_socket, current, restored, verbose=verbose, force=force)
        preview = restoring.preview()
        if not json:
            for warning in preview.warnings:
                warning_line(warning)
            _note_left_out_tokens(preview)
        if not yes and not json:
            ask_yes_or_no(
                f"Replace all topologies, tokens and history with the contents of the backup {file}?",
                err=False,
                abort=True,
            )
        backup_file, result = restoring.run()
    _print_result(
        json, _restored_as_json(file, backup_file, result), _format_restored(file, result), backup_file
    )
    if not json:
        for warning in result.warnings:
            if warning not in preview.warnings:
                warning_line(warning)
        note_line(
            "a backup does not bring back the hosts' settings and certificates, the VMs' definitions and "
            "disks, open connections or the history of migrations"
        )
    if substitute is not None:
        launch.up(settings, _ignore_progress)
    has_new_host_name = result.host != settings.host
    if has_new_host_name:
        launch.restart(settings, _ignore_progress)


def _note_left_out_tokens(result: Restored) -> None:
    if result.left_out_tokens:
        note_line(
            "the restore leaves these tokens out, because this database cannot tell whether they were "
            f"revoked after the backup: {', '.join(result.left_out_tokens)}; create new ones, or add "
            "--with-tokens"
        )


def _ignore_progress(_message: object) -> None:
    """Discard a progress message."""


def _restored_as_json(file: Path, backup_file: Path | None, result: Restored) -> dict[str, object]:
    document: dict[str, object] = {"file": file, "before": backup_file, **result._asdict()}
    # Replace the nested objects with plain data.
    document["reserved"] = [reservation._asdict() for reservation in result.reserved]
    document["warning_details"] = [warning.model_dump(mode="json") for warning in result.warning_details]
    document["warnings"] = result.warnings
    return document


def _format_restored(file: Path, result: Restored) -> list[str]:
    lines = [
        f"restored the database from the backup {file}",
        f"topologies: {', '.join(result.topologies) or 'none'}",
        f"tokens: {', '.join(result.tokens) or 'none'}",
    ]
    if result.revoked_tokens:
        lines.append(f"tokens that stay revoked: {', '.join(result.revoked_tokens)}")
    if result.left_out_tokens:
        lines.append(f"tokens that were left out: {', '.join(result.left_out_tokens)}")
    if result.reserved:
        lines.append("these addresses are reserved until their endpoints come back:")
        lines += [f"  {entry.description}: {' '.join(entry.addresses)}" for entry in result.reserved]
    return lines


@group.command()
def compact(ctx: typer.Context, json: JsonOption = False) -> None:
    """Remove old transactions from the database file. ovsdb-server also does this automatically."""
    before, after = _maintenance(ctx).compact()
    _print_result(
        json,
        {"before": before, "after": after},
        f"compacted the database from {before:,} bytes to {after:,} bytes",
    )


@group.command()
def upgrade(ctx: typer.Context, json: JsonOption = False) -> None:
    """Upgrade the database to the schema of this version.

    The database keeps running during the upgrade.
    """
    before, after = _maintenance(ctx).upgrade()
    message = (
        f"the database already has the latest schema, version {before}"
        if before == after
        else f"upgraded the database schema from version {before} to version {after}"
    )
    _print_result(json, {"before": before, "after": after}, message)


def _cluster(ctx: typer.Context) -> Cluster:
    return Cluster(_load_settings_as_root(ctx))


def _maintenance(ctx: typer.Context) -> DatabaseMaintenance:
    return DatabaseMaintenance(_load_settings_as_root(ctx))


def _load_settings_as_root(ctx: typer.Context) -> Settings:
    if os.geteuid() != 0:
        raise UserError(
            "only root can manage the intent database", f"run the command as root: sudo {ctx.command_path}"
        )
    return context.settings(ctx)


def _print_result(
    json: bool, document: dict[str, object], text: str | list[str], backup_file: Path | None = None
) -> None:
    """Print `document` with --json, and otherwise `text`. `backup_file` holds the previous database."""
    if json:
        print_json(document)
        return
    print_lines([text] if isinstance(text, str) else text)
    if backup_file is not None:
        print_text(f"the previous database is saved in the file {backup_file}")


def _format_summary(view: ClusterView) -> str:
    schema_and_size = f"schema {view.schema_version}, {view.size:,} bytes"
    if view.kind == "remote":
        return (
            f"this host runs no database server, and uses the database at {view.remote} (schema "
            f"{view.schema_version})"
        )
    if view.kind == "file":
        return f"this host has a standalone database; {schema_and_size}"
    role = f"this host has the role {view.role} in Raft term {view.term}"
    details = ", ".join((counted(view.entries, "Raft log entry", "Raft log entries"), schema_and_size))
    summary = f"{view.state}; {role} ({details})"
    if view.writable or view.state == FAILED:
        return summary
    return f"{summary}. The cluster has no majority, so it accepts no changes"


def _member_row(member: MemberView) -> tuple[str, ...]:
    return (
        member.address,
        member.id,
        member.role,
        "yes" if member.reachable else "no",
        "this host" if member.here else "",
    )
