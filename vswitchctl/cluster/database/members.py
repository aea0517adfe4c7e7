"""Manage the Raft cluster of the OVSDB database that stores the topologies (see ovsdb(7)).

This module creates, joins, leaves and recovers a cluster, removes cluster members and reports the status.
Each operation checks its preconditions before it changes anything, and is rolled back if it fails.
"""

import contextlib
import json
import logging
import shutil
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from vswitchctl import durable
from vswitchctl.cluster.database.election_timer import adjust_election_timer
from vswitchctl.cluster.database.faults import faults
from vswitchctl.cluster.database.server_update import restart_if_updated
from vswitchctl.cluster.database.status_text import RaftStatus, parse_status
from vswitchctl.drivers.ovsdb.select import find_served, select
from vswitchctl.drivers.ovsidl import CERTIFICATE_REMEDY, Identity
from vswitchctl.drivers.port_probe import probe_port
from vswitchctl.drivers.processes.database_copy import DATABASE, read_schema
from vswitchctl.drivers.processes.database_file import is_clustered, prepare_database, run_tool
from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.intent_server import COMMAND_TIMEOUT, IntentServer, schema_file
from vswitchctl.drivers.processes.member_file import (
    REJOIN_CAVEAT,
    find_log_fault,
    read_topology_names,
    write_standalone,
)
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
from vswitchctl.model.document.ovsdb_addresses import ServerAddress, member_address
from vswitchctl.model.views.database import ClusterView, MemberView
from vswitchctl.model.views.health import Health
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import BACKUPS_DIRECTORY, Settings, make_private

LOG = logging.getLogger(__name__)

JOIN_SECONDS: Final = scaled(60.0)
"""The number of seconds that a host may take to receive the whole database when it joins the cluster."""

LEAVE_SECONDS: Final = scaled(20.0)
"""The number of seconds to wait for the Raft majority to approve the removal of a database server."""

QUORUM_TIMEOUT: Final = scaled(5.0)
"""A command waits this many seconds for a leader election, which takes about two seconds."""

CONNECT_TIMEOUT: Final = scaled(3.0)
"""The timeout, in seconds, for a TCP connection that tests whether a database server is reachable."""

ELECTION_TIMEOUT: Final = 1.0
"""The election timer of a new cluster lasts this many seconds (see ovsdb-tool(1))."""

JOINING: Final = "joining cluster"


class Cluster:
    """Manages this host's membership in the database cluster.

    Several processes may use this class at the same time.
    """

    def __init__(self, settings: Settings, seconds: float = COMMAND_TIMEOUT) -> None:
        """Create the cluster manager. `seconds` is the timeout for database status requests."""
        self._settings = settings
        self._server = IntentServer(settings, seconds)
        self._seconds = seconds

    def init(self, address: str, *, recover: bool = False) -> Path:
        """Create a cluster from this host's database, with the local server listening at `address`.

        The database keeps its content. Returns the path at which the old database file is saved.

        Set `recover` if this host's previous cluster has permanently lost its quorum. Without `recover`, the
        method raises Conflict if this host is already in a cluster. May also raise UserError or Unreachable.
        """
        listen_address = member_address(address)
        with lock_directory(self._settings.run_dir):
            if not recover:
                self._check_not_member()
                self._server.prepare()
            elif not self._server.clustered:
                raise UserError(
                    "cannot recover the cluster: this host is not a member of a cluster", "omit --recover"
                )
            self._server.check_place(listen_address, first=True)
            source = self._find_log_to_recover() if recover else self._server.file
            saved_file = self._replace_file(
                lambda draft, _: _create_cluster_file(draft, source, listen_address), "before-cluster"
            )
            self._server.open_gate()
            return saved_file

    def _find_log_to_recover(self) -> Path:
        """Return this member's log, or what was left of it if the member still waits for the others."""
        rejoin = self._server.rejoin
        if not rejoin.is_pending or rejoin.has_joined():
            return self._server.file
        if not rejoin.intact_part.exists():
            raise UserError(
                "cannot recover the cluster: nothing is left of this member's database",
                "run the command on another member, or follow 'Restore a site after a total loss' in "
                "docs/how-to/back-up-the-database.md",
            )
        return rejoin.intact_part

    def join(self, address: str, remotes: Sequence[str], *, replace: bool = False) -> Path | None:
        """Add this host to an existing database cluster.

        - `address` is where this host's database server will listen.
        - `remotes` lists the addresses of database servers that are already in the cluster.
        - `replace` forces the join if the local database has topologies or belongs to another cluster. Use
          it, for example, after the cluster was recovered on another host.

        Returns the path at which the old database file is saved, or None if this host had no database. Raises
        Conflict if topologies would be lost. May also raise UserError or Unreachable.
        """
        listen_address = member_address(address)
        members = [member_address(remote) for remote in remotes]
        with lock_directory(self._settings.run_dir):
            if not replace:
                self._check_not_member()
                self._check_no_topologies()
            self._server.check_place(listen_address)
            check_reachable(members)
            saved_file = self._replace_file(
                lambda draft, _: _create_joining_file(draft, listen_address, members), "before-cluster"
            )
            self._server.upgrade_schema()
            self._server.open_gate()
            self._remove_old_member(self.status())
            return saved_file if saved_file.exists() else None

    def missing_topologies(self, remotes: Sequence[str]) -> tuple[str, ...]:
        """Return the names of the topologies that exist on this host but not in a remote cluster.

        `remotes` lists the cluster's database servers. The cluster can be queried only through an OVSDB
        relay, which requires TLS. If no server uses TLS, the result is empty. May raise Unreachable or
        UserError.
        """
        relays = [
            str(address._replace(port=self._settings.intent_port))
            for address in map(member_address, remotes)
            if address.protocol == "ssl"
        ]
        # A damaged member has already put its file aside, and has no topologies until it has caught up.
        if not relays or self._server.rejoin.is_pending:
            return ()
        with Identity(self._settings.pki_dir).shown():
            cluster_topologies = _fetch_topology_names(
                find_served(",".join(relays), DATABASE, self._seconds).remote
            )
        return tuple(sorted(self.own_topologies() - cluster_topologies))

    def leave(self) -> Path | None:
        """Remove this host from the cluster, and wait for the other members to agree.

        Returns the path at which the member's database file is saved. If this host is the last member, its
        database keeps running as a standalone database, and the result is None.

        Raises UserError if this host is not in a cluster, and Unreachable if the cluster has no quorum.
        """
        with lock_directory(self._settings.run_dir):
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
                saved_file = self._replace_file(write_standalone, "cluster")
                saved_file.unlink()
                return None
            self._check_majority("this host")
            self._server.command("cluster/leave", DATABASE)
            # Without an expected row, `wait` waits until the server no longer has the database.
            has_left = self._server.wait(LEAVE_SECONDS, "==")
            if not has_left:
                # Leaving the cluster timed out, so restart the database server to stop its requests.
                # Without a restart, this host would leave unexpectedly once the cluster has a quorum again.
                self._server.down()
                self._server.up()
                raise _removal_timeout_error("this host")
            self._server.down()
            self._server.retire_file(self._server.left_file)
            return self._server.left_file

    def remove(self, member: str) -> None:
        """Remove a permanently lost host from the database cluster.

        `member` is the address or ID of that host's database server, as reported by `status`. The address may
        omit the protocol and the port. Raises Unreachable if the cluster has no quorum. May also raise
        NotFound or UserError.
        """
        with lock_directory(self._settings.run_dir):
            view = self.status()
            matches = [
                candidate
                for candidate in view.members
                if member == candidate.id or _has_address(candidate, member)
            ]
            if not matches:
                raise NotFound(
                    f"the cluster has no member '{member}'", "to list the members, run: vswitchctl db status"
                )
            remote_matches = [candidate for candidate in matches if not candidate.here]
            if not remote_matches:
                raise UserError(
                    (
                        "the option --member can remove only other hosts from the database cluster, not "
                        "the local host"
                    ),
                    "to remove this host from the cluster, run: vswitchctl db leave",
                )
            self._check_majority(member)
            self._kick(remote_matches[0])

    def status(self) -> ClusterView:
        """Return the status of the database cluster.

        If this host has no database server, a remote server is queried. Raises Unreachable if no server
        replies.
        """
        if not self.here:
            return self._remote_status()
        self._server.check_exists()
        try:
            server = self._server.says("connected", "schema")
        except Unreachable:
            self._check_log()
            raise
        # A server that is still joining a cluster has no schema. Otherwise, ask for it, because the table
        # _Server of Open vSwitch 3.1 keeps the former one after a conversion.
        has_schema = isinstance(server["schema"], str)
        schema = read_schema(self._server.remote, DATABASE) if has_schema else {}
        common = {
            "writable": server["connected"],
            "size": self._server.file.stat().st_size,
            "file": str(self._server.file),
            "free": shutil.disk_usage(self._server.file.parent).free,
            "replaced_file": self._server.find_replaced_file(),
            "schema_version": str(schema.get("version", "")),
        }
        if not self._server.clustered:
            return ClusterView(kind="file", state="", **common)
        raft = self.raft_status()
        damage = "" if raft.state == JOINING else find_log_fault(self._server.file)
        is_rejoining = self._server.rejoin.is_pending
        return ClusterView(
            kind="cluster", damage=damage, is_rejoining=is_rejoining, **raft._asdict(), **common
        )

    def maintain(self, view: ClusterView) -> float | None:
        """Do the upkeep that the server needs in the state `view`. Raises Unreachable or UserError.

        Return the seconds after which the caller should try again, or None if nothing is waiting.
        """
        if view.is_rejoining:
            if view.writable:
                self._finish_rejoin()
            if self._server.rejoin.is_pending:
                return ELECTION_TIMEOUT
        if view.writable:
            self._remove_old_member(view)
        if view.role == "leader":
            wait = adjust_election_timer(self._server, view.election_timer_ms, self._settings.election_timer)
            if wait:
                return wait
        return restart_if_updated(self._settings, view)

    def _finish_rejoin(self) -> None:
        with lock_directory(self._settings.run_dir):
            if self._server.rejoin.is_pending and self._server.rejoin.has_joined():
                self._server.upgrade_schema()
                self._server.rejoin.finish()
                LOG.warning("this member has received the whole database, and votes again")

    def raft_status(self) -> RaftStatus:
        """Return this member's Raft state without checking its log. Raises Unreachable or UserError."""
        return parse_status(self._server.command("cluster/status", DATABASE))

    @property
    def here(self) -> bool:
        """Check whether this host serves the database, either standalone or as a cluster member."""
        uses_local_database = self._settings.database_remote() == self._settings.private_intent_remote
        return uses_local_database or self._server.clustered

    def _check_log(self) -> None:
        """Raise Unreachable if the database server is stopped and its Raft log is too damaged to start."""
        if self._server.clustered and self._server.daemon.pid is None:
            try:
                self._server.check_log()
            except UserError as error:
                raise Unreachable(error.message, error.remedy) from error

    def _remote_status(self) -> ClusterView:
        identity = Identity(self._settings.pki_dir)
        try:
            with identity.shown():
                served = find_served(self._settings.database_remote(), DATABASE, self._seconds)
        except Unreachable as error:
            reason = error.message
            remedy = "run 'vswitchctl db status' on a host that is a member of the cluster"
            if identity.failure:
                reason = identity.describe_failure("the database server")
                remedy = CERTIFICATE_REMEDY
            raise Unreachable(
                (
                    "this host is not a member of the intent database cluster and cannot reach any member: "
                    f"{reason}"
                ),
                remedy,
            ) from error
        return ClusterView(
            kind="remote",
            state="",
            remote=served.remote,
            writable=served.connected,
            size=0,
            schema_version=served.version,
        )

    def _check_not_member(self) -> None:
        if self._server.clustered:
            raise Conflict(
                "this host is already a member of a cluster",
                (
                    "inspect the cluster with 'vswitchctl db status', or leave the cluster with "
                    "'vswitchctl db leave'. To copy the database from the other members, run 'vswitchctl db "
                    f"join' with --replace. {REJOIN_CAVEAT}"
                ),
            )

    def own_topologies(self) -> set[str]:
        """Return the topology names in this host's database. Raises Unreachable or UserError."""
        if self._server.daemon.pid is not None:
            return _fetch_topology_names(self._server.remote)
        return _read_topology_names(self._server.file) if self._server.file.exists() else set()

    def _check_no_topologies(self) -> None:
        """Raise Conflict if joining a cluster would discard topologies in this host's database."""
        names = sorted(self.own_topologies())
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

    def _replace_file(self, create_file: Callable[[Path, Path], object], backup_suffix: str) -> Path:
        """Restart the database server with a new database file, and roll back if an error occurs.

        The callback `create_file(new_path, old_path)` creates the new file. The old file, if there is one,
        becomes a backup whose name ends in `backup_suffix`. Returns the path of the backup.
        """
        file = self._server.file
        was_running = self._server.daemon.pid is not None
        new_file = file.with_name(f"{file.name}.new")
        saved_file = file.with_name(f"{file.name}.{backup_suffix}")
        make_private(file.parent)
        _keep_earlier_log(saved_file)
        for path in (new_file, saved_file):
            path.unlink(missing_ok=True)
        self._server.down()
        try:
            create_file(new_file, file)
            if file.exists():
                saved_file.hardlink_to(file)  # Back up with a hard link, which needs no extra disk space.
            self._server.replace_file(new_file)
            self._server.start()
            self._wait_connected()
        except BaseException:
            self._undo(saved_file, was_running)
            raise
        durable.delete(self._server.left_file)
        return saved_file

    def _undo(self, saved_file: Path, was_running: bool) -> None:
        """Restore the old database file after an attempt to replace it has failed.

        `saved_file` is the path of the backup. Do nothing if this host has already joined the cluster.
        """
        if self._server.daemon.pid is not None:
            if self.raft_status().state != JOINING:
                return
            # The new server is still trying to join, so stop it and discard its file.
            self._server.down()
            self._server.retire_file(None)
        if saved_file.exists():
            self._server.replace_file(saved_file)
        if was_running:
            self._server.up()

    def _wait_connected(self) -> None:
        """Wait until the local database server has the cluster's data and can reach a quorum.

        Raises Unreachable if the wait times out.
        """
        if not self._server.wait(JOIN_SECONDS, "==", {"connected": True}):
            state = self.raft_status().state
            raise Unreachable(
                (
                    "the cluster did not accept this host within "
                    f"{counted(round(JOIN_SECONDS), 'second')} (member state: "
                    f"{state})"
                ),
                f"read the log file {self._server.daemon.log} and the log files of the other members",
            )

    def _check_majority(self, member: str) -> None:
        """Raise Unreachable if the cluster lacks the quorum that is needed to remove a member."""
        if self._server.wait(QUORUM_TIMEOUT, "==", {"connected": True}):
            return
        for fault in faults(self.status()):
            if fault.severity is Health.DOWN:
                raise Unreachable(
                    f"cannot remove {member} from the cluster: {fault.reason}",
                    (
                        f"{fault.remedy}. To move this host to another cluster, run: vswitchctl db join "
                        f"--replace. {REJOIN_CAVEAT}"
                    ),
                )

    def _remove_old_member(self, view: ClusterView) -> None:
        """Remove this host's old entry from the Raft member list after the host rejoins the cluster.

        Otherwise, the host would count twice when the quorum is calculated. Raises Unreachable if the removal
        times out.
        """
        own_addresses = [member.address for member in view.members if member.here]
        for member in view.members:
            if not member.here and any(_has_address(member, address) for address in own_addresses):
                self._kick(member)

    def _kick(self, member: MemberView) -> None:
        """Remove a database server from the cluster by repeating ovsdb-server's `cluster/kick` command.

        Raises Unreachable if the Raft leader does not remove the server in time.
        """
        deadline = time.monotonic() + LEAVE_SECONDS
        while True:
            log_position = self._server.says("index")
            if member.id not in {listed_member.id for listed_member in self.status().members}:
                return
            with contextlib.suppress(UserError):  # Retry if the removal fails during a Raft election.
                self._server.command("cluster/kick", DATABASE, member.id)
            if time.monotonic() > deadline:
                raise _removal_timeout_error(member.address)
            self._server.wait(ELECTION_TIMEOUT, "!=", log_position)  # Wait for the next log entry.


def _keep_earlier_log(saved_file: Path) -> None:
    """Move a Raft log that an earlier command has saved to the backups, as it may be the newest copy."""
    if is_clustered(saved_file):
        backups = saved_file.parent / BACKUPS_DIRECTORY
        make_private(backups)
        durable.rename(saved_file, backups / f"{saved_file.name}-{saved_file.stat().st_mtime_ns}")


def _read_topology_names(file: Path) -> set[str]:
    """Read the topology names from a database file that no server has open. Raises UserError."""
    if is_clustered(file):
        return read_topology_names(file)
    operation = {"op": "select", "table": "Topology", "where": [], "columns": ["name"]}
    (result,) = json.loads(run_tool("query", str(file), json.dumps([DATABASE, operation])))
    return {row["name"] for row in result["rows"]}


def _fetch_topology_names(remote: str) -> set[str]:
    """Fetch the topology names from the database server at `remote`. Raises Unreachable."""
    return {row["name"] for row in select(remote, DATABASE, {"Topology": ("name",)})["Topology"]}


def _has_address(member: MemberView, text: str) -> bool:
    """Check whether `text` is the address of a database server. Protocol and port are optional."""
    if text == member.address:
        return True
    try:
        actual = member_address(member.address)
        requested = member_address(text)
    except UserError:
        return False
    return (actual.address, actual.port) == (requested.address, requested.port)


def _removal_timeout_error(member: str) -> Unreachable:
    return Unreachable(
        (
            f"the members did not agree within {counted(round(LEAVE_SECONDS), 'second')} to remove "
            f"{member} from the cluster, but a stalled leader may still do so"
        ),
        (
            "check with 'vswitchctl db status' on a remaining member that more than half of the members are "
            "running, and repeat the command if the host is still listed"
        ),
    )


def _create_cluster_file(draft: Path, old: Path, listen_address: ServerAddress) -> None:
    """Create the database file for the first server of a new cluster.

    `draft` is the path of the new file. The data comes from the existing database file `old`, which can be
    standalone or clustered.
    """
    standalone = old
    if is_clustered(old):
        standalone = draft.with_name(f"{draft.name}.plain")
        standalone.unlink(missing_ok=True)
        write_standalone(standalone, old)
        prepare_database(standalone, schema_file())
    run_tool("create-cluster", str(draft), str(standalone), str(listen_address))
    if standalone != old:
        for temporary_file in standalone.parent.glob(f"{standalone.name}*"):
            temporary_file.unlink()


def _create_joining_file(draft: Path, listen_address: ServerAddress, others: Sequence[ServerAddress]) -> None:
    run_tool("join-cluster", str(draft), DATABASE, str(listen_address), *map(str, others))


def check_reachable(members: Sequence[ServerAddress]) -> None:
    """Raise Unreachable if none of the given cluster members accepts a TCP connection."""
    reasons = []
    for member in members:
        error = probe_port((str(member.address), member.port), CONNECT_TIMEOUT)
        if error is None:
            return
        reasons.append(f"{member}: {error.strerror or error}")
    raise Unreachable(
        f"cannot connect to any member of the cluster: {', '.join(reasons)}",
        "to see the addresses of the members, run 'vswitchctl db status' on a host in the cluster",
    )
