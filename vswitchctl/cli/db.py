"""db: the intent database: cluster membership, backup and restore, compaction, schema upgrade."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, YesOption
from vswitchctl.cli.common.output import (
    ask_yes_or_no,
    error_line,
    note_line,
    print_json,
    print_table,
    print_text,
    warning_line,
)
from vswitchctl.errors import UserError, VswitchctlError

if TYPE_CHECKING:
    from vswitchctl.cluster.backup import Upkeep
    from vswitchctl.cluster.members import Cluster
    from vswitchctl.model.cluster import ClusterView, MemberView
    from vswitchctl.settings import Settings

COLUMNS = ("MEMBER", "ID", "ROLE", "REACHABLE", "")

group = typer.Typer(help="Manage the intent database, its cluster and its backups.", no_args_is_help=True)

AddressArgument = Annotated[
    str,
    typer.Argument(metavar="ADDRESS", help="Of this host, for the other members; port 6643 unless written."),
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
            help="Begin anew with what this member has: the majority of its cluster is lost for good.",
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Make this host's database the first member of a cluster. All topologies stay."""
    kept = _cluster(ctx).init(address, recover=recover)
    _say(json, {"address": address, "before": kept}, "the database is a cluster of one; others join it", kept)


@group.command()
def join(
    ctx: typer.Context,
    address: AddressArgument,
    members: Annotated[
        list[str], typer.Argument(metavar="MEMBER...", help="Addresses of members that are there.")
    ],
    replace: Annotated[
        bool,
        typer.Option(
            "--replace",
            help="Give up this host's own database. Topologies that the cluster lacks are removed here.",
        ),
    ] = False,
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """Make this host a member of an existing cluster. Of three members one may fail, of five two."""
    cluster = _cluster(ctx)
    if replace and not yes:
        _confirm_losses(cluster, members)
    kept = cluster.join(address, members, replace=replace)
    _say(json, {"address": address, "before": kept}, "this host is a member of the cluster", kept)


def _confirm_losses(cluster: Cluster, members: list[str]) -> None:
    """Ask before networks of this host are removed. Raises UserError where there is no terminal."""
    try:
        lost = cluster.missing_topologies(members)
    except VswitchctlError as error:
        raise UserError(
            f"cannot compare the topologies of this host with the cluster's: {error.message}",
            "add --yes to join all the same; topologies that the cluster lacks are removed here",
        ) from error
    if not lost:
        return
    said = f"the cluster lacks topologies of this host, which would be removed here: {', '.join(lost)}"
    if not sys.stdin.isatty():
        raise UserError(said, "apply their files there first, or add --yes")
    ask_yes_or_no(f"{said}. Go on?", abort=True)


@group.command()
def leave(
    ctx: typer.Context,
    member: Annotated[
        str | None,
        typer.Option("--member", metavar="MEMBER", help="Another one, which is lost: its address or id."),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Remove this host from the cluster. The last member becomes a standalone database."""
    cluster = _cluster(ctx)
    if member is not None:
        cluster.remove(member)
        _say(json, {"left": member}, f"{member} is no member any more")
        return
    kept = cluster.leave()
    said = (
        "this host has left the cluster" if kept is not None else "the database is this host's own file again"
    )
    _say(json, {"left": "here", "before": kept}, said, kept)
    if kept is not None:
        note_line(
            "networks here stay; name the members in VSWITCHCTL_INTENT_REMOTE, and start the daemon anew"
        )


@group.command()
def status(ctx: typer.Context, json: JsonOption = False) -> None:
    """Show the database's members, their leader, and which are reachable. Exits with 1 without a majority."""
    from vswitchctl.cluster.faults import faults

    view = _cluster(ctx).status()
    if json:
        print_json(view)
    else:
        print_text(_summary(view))
        if view.members:
            print_table(COLUMNS, (_row(member) for member in view.members))
        for fault in faults(view):
            say = error_line if fault.level == "error" else warning_line
            say(f"{fault.found}; {fault.remedy}")
        if view.kind != "file":
            _ask_hosts(ctx)
    if not view.writable:
        raise typer.Exit(1)


def _ask_hosts(ctx: typer.Context) -> None:
    """Report other hosts' damaged members, and different databases (split brain): only daemons know."""
    from vswitchctl.doctor.hosts import SPLIT_REMEDY, problem_texts, split_text

    try:
        with context.client(ctx) as client:
            hosts = client.hosts()
    except VswitchctlError as error:
        note_line(f"whether other hosts follow the same database is not known: {error.message}")
        return
    for problem in problem_texts(hosts, context.settings(ctx).host):
        warning_line(problem)
    split = split_text({view.name: (view.database, view.address) for view in hosts})
    if split:
        error_line(f"{split}; {SPLIT_REMEDY}")


@group.command()
def backup(
    ctx: typer.Context,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Only root may read it.")],
    json: JsonOption = False,
) -> None:
    """Write a backup of the database to a file. Nothing is stopped."""
    if file.exists():
        raise UserError(f"{file} is there already", "choose another file")
    _upkeep(ctx).backup(file)
    _say(json, {"file": file}, f"{file}: {file.stat().st_size:,} bytes")


@group.command()
def restore(
    ctx: typer.Context,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Of 'vswitchctl db backup'.")],
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """Replace the contents of the database with a backup. All hosts then change to match it."""
    if not yes and not json:
        ask_yes_or_no(f"Replace every topology, token and history by those of {file}?", err=False, abort=True)
    kept = _upkeep(ctx).restore(file)
    _say(json, {"file": file, "before": kept}, f"the database is as {file} has it", kept)


@group.command()
def compact(ctx: typer.Context, json: JsonOption = False) -> None:
    """Remove old transactions from the database file. ovsdb-server also does this automatically."""
    before, after = _upkeep(ctx).compact()
    _say(json, {"before": before, "after": after}, f"{before:,} bytes before, {after:,} now")


@group.command()
def upgrade(ctx: typer.Context, json: JsonOption = False) -> None:
    """Convert the database, while it is served, to the schema of this version of vswitchctl."""
    before, after = _upkeep(ctx).upgrade()
    said = f"schema {before} is the latest" if before == after else f"schema {after} instead of {before}"
    _say(json, {"before": before, "after": after}, said)


def _cluster(ctx: typer.Context) -> Cluster:
    from vswitchctl.cluster.members import Cluster

    return Cluster(_settings(ctx))


def _upkeep(ctx: typer.Context) -> Upkeep:
    from vswitchctl.cluster.backup import Upkeep

    return Upkeep(_settings(ctx))


def _settings(ctx: typer.Context) -> Settings:
    if os.geteuid() != 0:
        raise UserError("the database is root's", f"sudo {ctx.command_path}")
    return context.settings(ctx)


def _say(json: bool, document: dict[str, object], text: str, kept: Path | None = None) -> None:
    if json:
        print_json(document)
        return
    print_text(text)
    if kept is not None:
        print_text(f"what was there before is kept in {kept}")


def _summary(view: ClusterView) -> str:
    from vswitchctl.model.cluster import FAILED

    about = f"schema {view.schema_version}, {view.size:,} bytes"
    if view.kind == "remote":
        return f"no member on this host; the database at {view.remote}, schema {view.schema_version}"
    if view.kind == "file":
        return f"a file of this host alone; {about}"
    majority = "" if view.writable or view.state == FAILED else "; no majority: nothing can be written"
    return (
        f"{view.state}; {view.role} in term {view.term}; {view.entries} entries in the log; {about}{majority}"
    )


def _row(member: MemberView) -> tuple[str, ...]:
    return (
        member.address, member.id, member.role, "yes" if member.reachable else "no",
        "this host" if member.here else "",
    )  # fmt: skip
