"""Run the ovsdb-server for the intent database, in which vswitchctl stores the desired topologies.

The server runs either standalone or as a member of a Raft cluster.
"""

import logging
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from vswitchctl import durable
from vswitchctl.drivers.database_guard.access import tls_arguments
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.drivers.processes.damaged_intent import is_member_log, refuse_damage, save_before_rejoin
from vswitchctl.drivers.processes.database_copy import DATABASE, send_request
from vswitchctl.drivers.processes.database_damage import Damage, StoredMark, drop_torn_write, find_damage
from vswitchctl.drivers.processes.database_file import is_clustered, prepare_database, run_tool
from vswitchctl.drivers.processes.database_records import Records
from vswitchctl.drivers.processes.filter_process import FilterProcess, listen_at
from vswitchctl.drivers.processes.member_file import (
    find_log_fault,
    has_conversion_without_data,
    suggest_log_repair,
)
from vswitchctl.drivers.processes.ovs_daemon import OvsDaemon, start_database
from vswitchctl.drivers.processes.pidfile import wait_exit
from vswitchctl.drivers.processes.rejoin import Rejoin
from vswitchctl.drivers.processes.schema_upgrade import convert_served
from vswitchctl.drivers.processes.server_versions import (
    aborts_on_conversion_without_data,
    compatibility_options,
)
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.document.ovsdb_addresses import ServerAddress, member_address
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import PREFIX, UNIX, Settings
lazy from vswitchctl.pki import authority

LOG = logging.getLogger(__name__)

GRACE_TIMEOUT: Final = scaled(5.0)
"""The client waits this many seconds beyond a server-side timeout, to receive the server's reply."""

DATABASE_CONDITION: Final = [["name", "==", DATABASE]]

COMMAND_TIMEOUT: Final = scaled(30.0)
"""A command to ovsdb-server may take this many seconds.

The server replies only once per iteration of its main loop, and compacting 100 MB takes several seconds.
"""

REJOIN_TIMEOUT: Final = scaled(10.0)
"""After a restart, a member gets this many seconds to reconnect to its cluster."""


def schema_file() -> Path:
    """Return the path of the OVSDB schema for vswitchctl's database, as shipped with this release."""
    return Path(str(files("vswitchctl.intent") / "vswitchctl.ovsschema"))


class IntentServer:
    """Controls the ovsdb-server processes that serve vswitchctl's own database on this host.

    Hold the directory lock on `run_dir` while starting or stopping the processes.
    """

    def __init__(self, settings: Settings, seconds: float = COMMAND_TIMEOUT) -> None:
        """Initialize the server's paths. `seconds` is the timeout for commands and status queries."""
        self._seconds = seconds
        self._run = settings.run_dir
        self._state = settings.state_dir
        self._pki = settings.pki_dir
        self._port = settings.intent_port
        self._host = settings.host
        self._members = Directory(self._pki).members
        self.socket = self._run / "intent.sock"
        self._relay_socket = self._run / "intent-gate.sock"
        self.filter = FilterProcess(self._run, self._state)
        self.file = self._state / "intent.db"
        self.mark = StoredMark(self.file)
        self.rejoin = Rejoin(self.file)

    @property
    def left_file(self) -> Path:
        """Return the path of the database backup that this host saves when it leaves a cluster.

        vswitchctl refuses to create an empty database while this backup exists.
        """
        return self.file.with_name(f"{self.file.name}.left-cluster")

    @property
    def remote(self) -> str:
        return f"{UNIX}{self.socket}"

    @property
    def clustered(self) -> bool:
        """Return whether this host's database file belongs to a cluster."""
        return is_clustered(self.file)

    @property
    def daemon(self) -> OvsDaemon:
        """Return the ovsdb-server process that stores vswitchctl's database on this host.

        The local vswitchctl daemon and the other servers of the Raft cluster connect to this process.
        """
        return self._ovsdb_server("intent")

    @property
    def gate(self) -> OvsDaemon:
        """Return the OVSDB relay (ovsdb(7)), which serves the hosts outside the Raft cluster.

        The hosts reach it through `filter`, which lets each host write only its own rows. `open_gate` and
        `close_gate` start and stop both processes.
        """
        return self._ovsdb_server("intent-gate")

    def _ovsdb_server(self, name: str, *arguments: str) -> OvsDaemon:
        control = self._run / f"{name}.ctl"
        return OvsDaemon("ovsdb-server", self._run, self._state, name, arguments, unixctl=control)

    def up(self) -> None:
        """Start the ovsdb-server processes that are not running, and create or upgrade the database.

        Raises UserError and Unreachable.
        """
        if not self.clustered:
            self._ready_file()  # An empty or missing file may turn out to be that of a member.
        if not self.clustered and self.daemon.pid is None:
            self.prepare()
        self.start()
        if not self.rejoin.is_pending:  # A joining server has no schema yet.
            self.upgrade_schema()
        self.mark.renew()
        if self.clustered:
            self.open_gate()

    def restart(self) -> None:
        """Replace the running processes with new ones. Raises UserError and Unreachable."""
        pid = self.daemon.pid
        self.close_gate()
        self._rewrite_damaged_file()
        # Unlike SIGTERM, this command makes a leader hand over its role (raft_close in ovsdb/raft.c).
        with suppress(Unreachable, UserError):
            if pid is not None:
                self.command("exit")
                wait_exit(pid, GRACE_TIMEOUT)
        self.down()
        self.start()
        self.wait(REJOIN_TIMEOUT, "==", {"connected": True})
        self.open_gate()

    def find_replaced_file(self) -> str:
        """Return the program or library of a running server that an update has replaced, or ''."""
        return self.daemon.find_replaced_file() or self.gate.find_replaced_file()

    def check_place(self, address: ServerAddress, *, first: bool = False) -> None:
        """Check that this host has the free TCP ports and valid certificates to join a database cluster.

        For the first host of a new cluster, pass `first=True` to create the cluster's CA if it is missing.
        Raises UserError and Conflict.
        """
        if self.daemon.pid is None or str(address) != self.address():
            listen_at(address).close()
        if address.protocol == "ssl":
            Identity(self._pki).check()
            if self.gate.pid is None:
                self.filter.stop()
                listen_at(address._replace(port=self._port)).close()
            self._check_membership(first)

    def _check_membership(self, first: bool) -> None:
        directory = self._members
        if first and not directory.ca.exists():
            # Import the module here, so that the supervisor process does not load `cryptography` (9 MB).
            authority.init(directory)
            authority.write_certificate_files(directory.path, authority.issue(directory, self._host))
        try:
            Identity(directory.path).check()
        except UserError as error:
            raise UserError(
                (
                    "this host needs a valid certificate from the CA of the database cluster, which is "
                    f"not the CA of the API: {error.message}"
                ),
                (
                    f"on the host that created the cluster, run '{PREFIX}PKI_DIR={directory.path} "
                    f"vswitchctl pki issue {self._host} -o {self._host}.tar', then unpack the archive into "
                    "the same directory on this host"
                ),
            ) from error

    def start(self) -> None:
        """Start ovsdb-server with the existing database file. Raises UserError.

        If the server is joining a Raft cluster, this method does not wait until it has joined.
        """
        self._ready_file()
        uses_tls = self.address().startswith("ssl:")
        options = tls_arguments(self._members.path) if uses_tls else ()
        arguments = (f"--remote=punix:{self.socket}", *options, *compatibility_options(), str(self.file))
        server = self._ovsdb_server("intent", *arguments)
        try:
            start_database(server, self.socket)
        except UserError:
            if not self.clustered:
                raise
            if not self._replace_log_with_gaps():
                self.check_log()
                raise
            start_database(server, self.socket)
        self.mark.renew()

    def _replace_log_with_gaps(self) -> bool:
        """Prepare to join again if a full disk has left gaps in the log, and return whether it has."""
        fault = find_log_fault(self.file)
        if not fault or self.daemon.pid is not None:
            return False
        damage = Damage(f"damaged ({fault})", Records(self.file.read_bytes()))
        if not self._can_rejoin(damage):
            return False
        self._prepare_rejoin(damage)
        return True

    def check_intact(self) -> None:
        """Raise DamagedDatabase if the stopped server has lost changes, and knows no other member."""
        if self.daemon.pid is None:
            self._find_repairable_damage()

    def _find_repairable_damage(self) -> Damage | None:
        damage = find_damage(self.file, self.mark)
        if damage is not None and not self._can_rejoin(damage):
            refuse_damage(self.file, damage, self.mark)
        return damage

    def _can_rejoin(self, damage: Damage) -> bool:
        if self.rejoin.is_pending:
            return True
        return is_member_log(damage, self.mark) and self.rejoin.find_membership(damage.records) is not None

    def _ready_file(self) -> None:
        if self.daemon.pid is not None:
            return
        damage = self._find_repairable_damage()
        if damage is not None:
            self._prepare_rejoin(damage)
            return
        drop_torn_write(self.file)
        if self.rejoin.is_pending and not self.rejoin.has_joined():
            self._reset_log()

    def _prepare_rejoin(self, damage: Damage) -> None:
        save_before_rejoin(self.file, damage)
        membership = self.rejoin.find_membership(damage.records)
        if membership is not None and not self.rejoin.is_pending:
            self.rejoin.begin(membership, damage.records)
        self._reset_log()

    def _reset_log(self) -> None:
        durable.delete(self.mark.path)
        self.rejoin.reset_log()

    def replace_file(self, draft: Path) -> None:
        """Make another file the database of the stopped server. Raises OSError."""
        self.rejoin.forget()
        durable.rename(draft, self.file)
        durable.delete(self.mark.path)

    def retire_file(self, backup: Path | None) -> None:
        """Rename the stopped server's file to `backup`, or delete it, so that no start misses it."""
        self.rejoin.forget()
        durable.delete(self.mark.path)
        if backup is not None and self.file.exists():
            durable.rename(self.file, backup)
        durable.delete(self.file)

    def check_log(self) -> None:
        """Raise UserError if this host's Raft log is damaged, or too new for its ovsdb-server."""
        if aborts_on_conversion_without_data() and has_conversion_without_data(self.file):
            raise UserError(
                (
                    "ovsdb-server cannot start, because a member with Open vSwitch 3.2 or later has "
                    "converted the intent database in a way that this host's older Open vSwitch cannot read"
                ),
                "follow 'Recover a member that has crashed' in docs/how-to/upgrade.md",
            )
        fault = find_log_fault(self.file)
        if fault:
            raise UserError(
                (
                    "ovsdb-server cannot start, because this host's Raft log of the intent database is "
                    f"damaged: {fault}"
                ),
                suggest_log_repair(self.file),
            )

    def check_exists(self) -> None:
        """Raise Unreachable if this host has no database file, for example if it uses a remote database."""
        if not self.file.exists():
            raise Unreachable(
                (
                    "this host has no intent database: the host is not a member of a cluster, and the file "
                    f"{self.file} does not exist"
                ),
                (
                    "if the database runs on other hosts, give this command the same setting as the "
                    f"daemon: {PREFIX}INTENT_REMOTE=ssl:ADDRESS:6641,... If this is the only host, run "
                    "'vswitchctl up' to create an empty database"
                ),
            )

    def upgrade_schema(self) -> tuple[str, str]:
        """Upgrade the schema of the running database if it is outdated.

        In a cluster, the upgrade applies to all members. Return (previous schema version, this release's
        schema version). Raises UserError and Unreachable.
        """
        return convert_served(self.remote, schema_file(), self.file)

    def open_gate(self) -> None:
        """Start the OVSDB relay and its filter for other hosts, if the database cluster uses TLS.

        Raises Conflict if the TCP port is in use, and UserError on other failures.
        """
        address = self.address()
        if not address.startswith("ssl:") or (self.gate.pid is not None and self.filter.is_current):
            return
        Identity(self._pki).context()
        self.close_gate()
        arguments = f"--remote=punix:{self._relay_socket}", f"relay:{DATABASE}:{self.remote}"
        start_database(self._ovsdb_server("intent-gate", *arguments), self._relay_socket)
        try:
            listen_address = member_address(address)._replace(port=self._port)
            self.filter.start(listen_address, self._relay_socket, self.gate.pid or 0, self._pki)
        except UserError, OSError, subprocess.SubprocessError:
            self.close_gate()
            raise

    def close_gate(self) -> None:
        """Stop the OVSDB relay and its filter. Raises UserError if a process does not exit."""
        self.filter.stop()
        self.gate.stop()
        for path in (self._relay_socket, self._run / "intent-gate.db"):
            path.unlink(missing_ok=True)

    def address(self) -> str:
        """Return this host's listening address for Raft, or '' if the database is not clustered."""
        return run_tool("db-local-address", str(self.file)).strip() if self.clustered else ""

    def prepare(self) -> None:
        """Create or upgrade the standalone database file. Raises UserError.

        Do not call this method on a cluster member.
        """
        if self.left_file.exists() and not self.file.exists():
            raise UserError(
                "this host has left the cluster and has no database of its own",
                (
                    f"list the cluster's members in {PREFIX}INTENT_REMOTE, or delete the file "
                    f"{self.left_file} to start with an empty database"
                ),
            )
        self._ready_file()
        prepare_database(self.file, schema_file())

    def down(self) -> None:
        """Stop the OVSDB relay and the database server. Raises UserError if a process does not exit."""
        self.close_gate()
        self._rewrite_damaged_file()
        self.daemon.stop()
        self.socket.unlink(missing_ok=True)

    def _rewrite_damaged_file(self) -> None:
        """Let the running server write its rows to a new file, if the old one has been damaged meanwhile."""
        # If this fails, the next start reports the damage.
        with suppress(Unreachable, UserError, OSError):
            damage = None if self.daemon.pid is None else find_damage(self.file, self.mark)
            if damage is not None:
                self.command("ovsdb-server/compact", DATABASE)
                self.mark.renew()
                LOG.warning("wrote %s again from memory, because it was %s", self.file, damage.state)

    def purge(self) -> None:
        """Delete the database file, its backup copies and the server logs."""
        for daemon in (self.daemon, self.gate, self.filter):
            daemon.log.unlink(missing_ok=True)
        self.retire_file(None)
        for path in (*self._state.glob(f"{self.file.name}*"), *self._state.glob(f".{self.file.name}*~lock~")):
            durable.delete(path)

    def command(self, name: str, *arguments: str) -> str:
        """Send an ovs-appctl(8) command to ovsdb-server, and return the output.

        Raises Unreachable and UserError.
        """
        try:
            output = call(f"{UNIX}{self.daemon.control}", name, list(arguments), self._seconds)
        except CallFailed as error:
            raise Unreachable(
                f"cannot reach the intent database of this host: {error}",
                "to start the intent database, run: vswitchctl up",
            ) from error
        except CallRefused as error:
            raise UserError(
                f"ovsdb-server refused the command {name}: {error}", f"read the log {self.daemon.log}"
            ) from error
        return str(output)

    def says(self, *columns: str) -> dict[str, Any]:
        """Return the status of vswitchctl's database, such as whether it is connected to its cluster.

        The columns are read from the built-in `_Server` database (ovsdb-server(5)). Raises Unreachable.
        """
        select = {"op": "select", "table": "Database", "where": DATABASE_CONDITION, "columns": columns}
        (result,) = send_request(self.remote, "transact", ["_Server", select], self._seconds)
        if not result["rows"]:
            raise Unreachable(
                "the database server of this host has been removed from its cluster",
                "run 'vswitchctl db status' on another member",
            )
        row: dict[str, Any] = result["rows"][0]
        return row

    def wait(self, seconds: float, until: str, *rows: Mapping[str, Any]) -> bool:
        """Run an OVSDB wait operation (RFC 7047 section 5.2.6) on the status of the database.

        For example, `wait(5, "==", {"connected": True})` waits up to 5 seconds for a connection to the
        cluster. `wait(5, "==")` waits for the database to be removed. Return False on a timeout.
        """
        wait = {
            "op": "wait",
            "table": "Database",
            "where": DATABASE_CONDITION,
            "columns": list(rows[0]) if rows else ["name"],
            "until": until,
            "rows": rows,
            "timeout": int(seconds * 1000),
        }
        params = ["_Server", wait]
        reply_timeout = seconds + GRACE_TIMEOUT
        try:
            (result,) = send_request(self.remote, "transact", params, reply_timeout)
        # Retry once, because ovsdb-server disconnects clients when it adds or removes a database.
        except Unreachable:
            (result,) = send_request(self.remote, "transact", params, reply_timeout)
        return "error" not in result
