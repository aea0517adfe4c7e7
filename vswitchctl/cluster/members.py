"""Cluster (Raft) of the intent database, ovsdb(7): create, join, leave, recover, remove members, status.

Each change is refused before anything is touched, or undone if it fails.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import socket
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from vswitchctl.cluster.faults import faults
from vswitchctl.cluster.status_text import parse_status
from vswitchctl.drivers.ovsdb.select import find_served, select
from vswitchctl.drivers.ovsidl import CERTIFICATE_REMEDY, Identity
from vswitchctl.drivers.processes.database_access import grant_roles
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.processes.database_file import is_clustered, prepare_database, run_tool
from vswitchctl.drivers.processes.directory_lock import exclusive
from vswitchctl.drivers.processes.intent_server import COMMAND_SECONDS, IntentServer, schema_file
from vswitchctl.drivers.processes.member_file import log_fault, topologies_in, write_standalone
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
from vswitchctl.model.document.ovsdb_addresses import ServerAddress, member_address
from vswitchctl.model.views.database import ClusterView, MemberView
from vswitchctl.plurals import counted
from vswitchctl.settings import Settings, make_private
from vswitchctl.time_scale import scaled

JOIN_SECONDS: Final = scaled(60.0)
"""Timeout for a new member to receive the whole database."""

LEAVE_SECONDS: Final = scaled(20.0)
"""Timeout for a majority to agree on the removal of a member."""

MAJORITY_SECONDS: Final = scaled(5.0)
"""Timeout for a running leader election, which takes about two seconds."""

CONNECT_SECONDS: Final = scaled(3.0)
"""Timeout of a connection to an existing member, before joining."""

ELECTION_SECONDS: Final = 1.0
"""ovsdb-server's election timer, ovsdb-tool(1)."""

JOINING: Final = "joining cluster"


class Cluster:
    """This host's member of the cluster. Safe for concurrent use by several processes."""

    def __init__(self, settings: Settings, seconds: float = COMMAND_SECONDS) -> None:
        """seconds: timeout of the server's answers about its status."""
        self._settings = settings
        self._server = IntentServer(settings, seconds)
        self._seconds = seconds

    def init(self, address: str, *, recover: bool = False) -> Path:
        """Convert this host's database to a cluster; its first member listens at `address`.

        The content is kept. Returns the kept former file. recover: start a new cluster with the data of this
        member, after the old cluster has lost its majority (quorum) for good.
        Raises UserError, Conflict where this host is a member already, Unreachable.
        """
        place = member_address(address)
        with exclusive(self._settings.run_dir):
            if not recover:
                self._refuse_member()
                self._server.prepare()
            elif not self._server.clustered:
                raise UserError(
                    "cannot recover the cluster: this host is not a member of a cluster", "omit --recover"
                )
            self._server.check_place(place, first=True)
            kept = self._replace(lambda draft, old: _create(draft, old, place), "before-cluster")
            grant_roles(self._server.remote)
            self._server.open_gate()
            return kept

    def join(self, address: str, remotes: Sequence[str], *, replace: bool = False) -> Path | None:
        """Join the cluster with members at `remotes`; this host's member listens at `address`.

        Returns the kept file of its former database, if there was one. replace: also replace a database that
        has topologies, or belongs to another cluster, as after `init` with `recover` elsewhere. Raises
        UserError, Conflict where topologies would be lost, Unreachable.
        """
        place, others = member_address(address), [member_address(remote) for remote in remotes]
        with exclusive(self._settings.run_dir):
            if not replace:
                self._refuse_member()
                self._refuse_topologies()
            self._server.check_place(place)
            _check_reachable(others)
            kept = self._replace(lambda draft, _: _join(draft, place, others), "before-cluster")
            self._server.upgrade_schema()
            self._server.open_gate()
            self._remove_former(place)
            return kept if kept.exists() else None

    def missing_topologies(self, remotes: Sequence[str]) -> tuple[str, ...]:
        """Topologies of this host's database that the cluster with members at `remotes` lacks.

        Queries the cluster's relays (gates), which only members with TLS have. Raises Unreachable, UserError.
        """
        gates = [
            str(place._replace(port=self._settings.intent_port))
            for place in map(member_address, remotes)
            if place.protocol == "ssl"
        ]
        if not gates:
            return ()
        with Identity(self._settings.pki_dir).shown():
            there = _topologies(find_served(",".join(gates), DATABASE, self._seconds).remote)
        return tuple(sorted(self._own_topologies() - there))

    def leave(self) -> Path | None:
        """Remove this host's member from the cluster, and wait for the others to agree.

        The last member becomes a standalone database, which is still served; then this returns None, else the
        kept file. Raises UserError where there is no cluster, Unreachable without a majority.
        """
        with exclusive(self._settings.run_dir):
            if not self.here:
                raise UserError(
                    "cannot leave the cluster: this host is not a member of the database cluster",
                    "run the command on a host that is a member of a cluster",
                )
            view = self.status()
            if not view.members:
                raise UserError(
                    "cannot leave the cluster: this host has a standalone database",
                    "run the command on a host that is a member of a cluster",
                )
            if len(view.members) == 1:
                self._replace(write_standalone, "cluster").unlink()
                return None
            self._check_majority("this host")
            self._server.command("cluster/leave", DATABASE)
            if not self._server.wait(LEAVE_SECONDS, "=="):
                self._server.down()  # else it would leave once there is a majority again
                self._server.up()
                raise _not_agreed("this host")
            self._server.down()
            self._server.file.replace(self._server.left_file)
            return self._server.left_file

    def remove(self, member: str) -> None:
        """Remove another member, which is lost for good, by its address or id in `status`.

        Protocol and port of the address are optional.

        Raises NotFound, UserError, Unreachable without a majority.
        """
        with exclusive(self._settings.run_dir):
            view = self.status()
            found = [one for one in view.members if member == one.id or _is_at(one, member)]
            if not found:
                raise NotFound(
                    f"the cluster has no member '{member}'", "to list the members, run: vswitchctl db status"
                )
            others = [one for one in found if not one.here]
            if not others:
                raise UserError(
                    (
                        "the option --member can remove only other hosts from the database cluster, not "
                        "the local host"
                    ),
                    "to remove this host from the cluster, run: vswitchctl db leave",
                )
            self._check_majority(member)
            self._kick(others[0])

    def status(self) -> ClusterView:
        """The cluster's status from this host's server, or else from a remote one. Raises Unreachable."""
        if not self.here:
            return self._remote()
        self._server.check_exists()
        try:
            server = self._server.says("connected", "schema")
        except Unreachable:
            self._check_log()
            raise
        text = server["schema"]
        schema = json.loads(text) if isinstance(text, str) else {}  # an empty set while it joins
        common = {
            "writable": server["connected"],
            "size": self._server.file.stat().st_size,
            "file": str(self._server.file),
            "free": shutil.disk_usage(self._server.file.parent).free,
            "schema_version": str(schema.get("version", "")),
        }
        if not self._server.clustered:
            return ClusterView(kind="file", state="", **common)
        raft = parse_status(self._server.command("cluster/status", DATABASE))
        damage = log_fault(self._server.file)
        return ClusterView(kind="cluster", damage=damage, **raft._asdict(), **common)

    @property
    def here(self) -> bool:
        """Whether this host serves the database or has a member of its cluster."""
        private = self._settings.intent_remote == self._settings.private_intent_remote
        return private or self._server.clustered

    def _check_log(self) -> None:
        """Raises Unreachable where the server does not run, and its log prevents a start."""
        if self._server.clustered and self._server.daemon.pid is None:
            try:
                self._server.check_log()
            except UserError as error:
                raise Unreachable(error.message, error.remedy) from error

    def _remote(self) -> ClusterView:
        identity = Identity(self._settings.pki_dir)
        try:
            with identity.shown():
                served = find_served(self._settings.intent_remote, DATABASE, self._seconds)
        except Unreachable as error:
            why, remedy = (
                error.message,
                "run 'vswitchctl db status' on a host that is a member of the cluster",
            )
            if identity.failure:
                why, remedy = identity.describe_failure("the database server"), CERTIFICATE_REMEDY
            raise Unreachable(
                (
                    "this host is not a member of the intent database cluster and cannot reach any member: "
                    f"{why}"
                ),
                remedy,
            ) from error
        return ClusterView(
            kind="remote", state="", remote=served.remote, writable=served.connected, size=0,
            schema_version=served.version,
        )  # fmt: skip

    def _refuse_member(self) -> None:
        if self._server.clustered:
            raise Conflict(
                "this host is already a member of a cluster",
                (
                    "inspect the cluster with 'vswitchctl db status', or leave the cluster with "
                    "'vswitchctl db leave'. To discard the data of this member and copy the data from the "
                    "other members, run 'vswitchctl db join' with --replace"
                ),
            )

    def _own_topologies(self) -> set[str]:
        """Names of the topologies in this host's database. Raises Unreachable, UserError."""
        if self._server.daemon.pid is not None:
            return _topologies(self._server.remote)
        return _stored_topologies(self._server.file) if self._server.file.exists() else set()

    def _refuse_topologies(self) -> None:
        """Raise Conflict where joining would lose topologies that are applied on this host."""
        names = sorted(self._own_topologies())
        if names:
            raise Conflict(
                (
                    "joining the cluster would discard the topologies in this host's local database: "
                    f"{', '.join(names)}"
                ),
                (
                    "if the cluster already has these topologies, run 'vswitchctl db join' with --replace. "
                    "Otherwise, create the cluster on this host with 'vswitchctl db init'"
                ),
            )

    def _replace(self, make: Callable[[Path, Path], object], kept_as: str) -> Path:
        """Restart the server with a new file that `make` creates from the old one; roll back on errors.

        make: gets the new file's path, and the old one's. Returns the path of the kept old file, if any.
        """
        file, ran = self._server.file, self._server.daemon.pid is not None
        draft, kept = file.with_name(f"{file.name}.new"), file.with_name(f"{file.name}.{kept_as}")
        make_private(file.parent)
        for path in (draft, kept):
            path.unlink(missing_ok=True)
        self._server.down()
        try:
            make(draft, file)
            if file.exists():
                kept.hardlink_to(file)  # a copy would need disk space
            draft.replace(file)
            self._server.start()
            self._wait_connected()
        except BaseException:
            self._undo(kept, ran)
            raise
        self._server.left_file.unlink(missing_ok=True)
        return kept

    def _undo(self, kept: Path, ran: bool) -> None:
        """Restore the former file, unless the other members have already accepted the new server."""
        if self._server.daemon.pid is not None:
            if parse_status(self._server.command("cluster/status", DATABASE)).state != JOINING:
                return
            self._server.down()
            self._server.file.unlink()
        if kept.exists():
            kept.replace(self._server.file)
        if ran:
            self._server.up()

    def _wait_connected(self) -> None:
        """Wait until the server has the database and a majority. Raises Unreachable."""
        if not self._server.wait(JOIN_SECONDS, "==", {"connected": True}):
            state = parse_status(self._server.command("cluster/status", DATABASE)).state
            raise Unreachable(
                (
                    "the cluster did not accept this host within "
                    f"{counted(round(JOIN_SECONDS), 'second')} (member state: "
                    f"{state})"
                ),
                f"read the log file {self._server.daemon.log} and the log files of the other members",
            )

    def _check_majority(self, member: str) -> None:
        """Raises Unreachable where the cluster has no majority that could remove a member."""
        if self._server.wait(MAJORITY_SECONDS, "==", {"connected": True}):
            return
        for fault in faults(self.status()):
            if fault.level == "error":
                raise Unreachable(
                    f"cannot remove {member} from the cluster: {fault.found}",
                    (
                        f"{fault.remedy}. To move this host to another cluster, run: vswitchctl db join "
                        "--replace"
                    ),
                )

    def _remove_former(self, place: ServerAddress) -> None:
        """Remove a former member at this address, since it would still count for the majority (quorum).

        Raises Unreachable.
        """
        for member in self.status().members:
            if not member.here and _is_at(member, str(place)):
                self._kick(member)

    def _kick(self, member: MemberView) -> None:
        """Remove a member by cluster/kick, with retries until the leader has done so. Raises Unreachable."""
        deadline = time.monotonic() + LEAVE_SECONDS
        while True:
            index = self._server.says("index")
            if member.id not in {one.id for one in self.status().members}:
                return
            with contextlib.suppress(UserError):  # no leader at the moment
                self._server.command("cluster/kick", DATABASE, member.id)
            if time.monotonic() > deadline:
                raise _not_agreed(member.address)
            self._server.wait(ELECTION_SECONDS, "!=", index)


def _stored_topologies(file: Path) -> set[str]:
    """Names of the topologies in a database that no server has open. Raises UserError."""
    if is_clustered(file):
        return topologies_in(file)
    operation = {"op": "select", "table": "Topology", "where": [], "columns": ["name"]}
    (found,) = json.loads(run_tool("query", str(file), json.dumps([DATABASE, operation])))
    return {row["name"] for row in found["rows"]}


def _topologies(remote: str) -> set[str]:
    """Names of the topologies in a served database. Raises Unreachable."""
    return {row["name"] for row in select(remote, DATABASE, {"Topology": ("name",)})["Topology"]}


def _is_at(member: MemberView, text: str) -> bool:
    """Whether text is the member's address, with or without its protocol and port."""
    if text == member.address:
        return True
    try:
        place, asked = member_address(member.address), member_address(text)
    except UserError:
        return False
    return (place.address, place.port) == (asked.address, asked.port)


def _not_agreed(member: str) -> Unreachable:
    return Unreachable(
        (
            f"the members did not agree within {counted(round(LEAVE_SECONDS), 'second')} to remove "
            f"{member} from the "
            "cluster, so the membership is unchanged"
        ),
        "check with 'vswitchctl db status' that more than half of the members are running",
    )


def _create(draft: Path, old: Path, place: ServerAddress) -> None:
    """Create a cluster's first member from a standalone file, or from that of a former member."""
    plain = old
    if is_clustered(old):
        plain = draft.with_name(f"{draft.name}.plain")
        plain.unlink(missing_ok=True)
        write_standalone(plain, old)
        prepare_database(plain, schema_file())
    run_tool("create-cluster", str(draft), str(plain), str(place))
    if plain != old:
        for left in plain.parent.glob(f"{plain.name}*"):
            left.unlink()


def _join(draft: Path, place: ServerAddress, others: Sequence[ServerAddress]) -> None:
    run_tool("join-cluster", str(draft), DATABASE, str(place), *map(str, others))


def _check_reachable(members: Sequence[ServerAddress]) -> None:
    """Raises Unreachable where none of them accepts a connection."""
    reasons = []
    for member in members:
        try:
            socket.create_connection((str(member.address), member.port), CONNECT_SECONDS).close()
        except OSError as error:
            reasons.append(f"{member}: {error.strerror or error}")
        else:
            return
    raise Unreachable(
        f"cannot connect to any member of the cluster: {', '.join(reasons)}",
        "to see the addresses of the members, run 'vswitchctl db status' on a host in the cluster",
    )
