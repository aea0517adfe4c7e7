"""The ovsdb-server of the intent database on this host: standalone, or a member of a cluster."""

from __future__ import annotations

import errno
import socket
from collections.abc import Mapping
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.drivers.processes.database_access import LISTENER, tls_arguments, write_listener
from vswitchctl.drivers.processes.database_copy import DATABASE, ask
from vswitchctl.drivers.processes.database_file import is_clustered, prepare_database, run_tool
from vswitchctl.drivers.processes.member_file import addresses_in, log_fault
from vswitchctl.drivers.processes.ovs_daemon import OvsDaemon, start_database
from vswitchctl.drivers.processes.schema_upgrade import convert_served
from vswitchctl.errors import Conflict, Unreachable, UserError
from vswitchctl.model.document.ovsdb_addresses import ServerAddress, member_address
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import PREFIX, UNIX, Settings
from vswitchctl.time_scale import scaled

GRACE_SECONDS: Final = scaled(5.0)
"""Extra time to wait for the server's own report of a timeout."""

WHERE: Final = [["name", "==", DATABASE]]

COMMAND_SECONDS: Final = scaled(30.0)
"""Timeout of a command: ovsdb-server answers once per main loop, and compacting 100 MB takes some seconds."""


def schema_file() -> Path:
    """The path of this version's schema."""
    return Path(str(files("vswitchctl.intent") / "vswitchctl.ovsschema"))


class IntentServer:
    """Start and stop it only while holding `directory_lock.exclusive` of run_dir."""

    def __init__(self, settings: Settings, seconds: float = COMMAND_SECONDS) -> None:
        """seconds: timeout of the server's answers to commands and status queries."""
        self._seconds = seconds
        self._run, self._state = settings.run_dir, settings.state_dir
        self._pki, self._port, self._host = settings.pki_dir, settings.intent_port, settings.host
        self._members = Directory(self._pki).members
        self.socket = self._run / "intent.sock"
        self.file = self._state / "intent.db"

    @property
    def left_file(self) -> Path:
        """The database's file from before this host left its cluster. If it exists, no new one is created."""
        return self.file.with_name(f"{self.file.name}.left-cluster")

    @property
    def remote(self) -> str:
        return f"{UNIX}{self.socket}"

    @property
    def clustered(self) -> bool:
        """Whether the file is that of a cluster member."""
        return is_clustered(self.file)

    @property
    def daemon(self) -> OvsDaemon:
        """The server of the file, used by this host's daemon and the other members."""
        return self._ovsdb_server("intent")

    @property
    def gate(self) -> OvsDaemon:
        """The server for hosts without a member: a relay, ovsdb(7), where RBAC limits each to its own rows.

        They cannot connect to the member itself: ovsdb-server has one authority for all its connections.
        """
        return self._ovsdb_server("intent-gate")

    def _ovsdb_server(self, name: str, *arguments: str) -> OvsDaemon:
        control = self._run / f"{name}.ctl"
        return OvsDaemon("ovsdb-server", self._run, self._state, name, arguments, unixctl=control)

    def up(self) -> None:
        """Start missing servers; create or upgrade the database first. Raises UserError, Unreachable."""
        if not self.clustered and self.daemon.pid is None:
            self.prepare()
        self.start()
        self.upgrade_schema()
        if self.clustered:
            self.open_gate()

    def check_place(self, address: ServerAddress, *, first: bool = False) -> None:
        """Raises UserError, Conflict where this host cannot have a member there, as far as can be checked.

        first: of a cluster; then the certificate authority of its members is created, if there is none.
        """
        if self.daemon.pid is None or str(address) != self.address():
            check_free(address)
        if address.protocol == "ssl":
            Identity(self._pki).check()
            if self.gate.pid is None:
                check_free(address._replace(port=self._port))
            self._check_membership(first)

    def _check_membership(self, first: bool) -> None:
        directory = self._members
        if first and not directory.ca.exists():
            from vswitchctl.pki import authority  # the supervisor needs no cryptography, 9 MB

            authority.init(directory)
            authority.place(directory.path, authority.issue(directory, self._host))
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
        """Start the server with the existing file; a member may still have to join. Raises UserError."""
        secured = self.address().startswith("ssl:")
        options = tls_arguments(self._members.path) if secured else ()
        arguments = (f"--remote=punix:{self.socket}", *options, str(self.file))
        try:
            start_database(self._ovsdb_server("intent", *arguments), self.socket)
        except UserError:
            if self.clustered:
                self.check_log()
            raise

    def check_log(self) -> None:
        """Raises UserError where ovsdb-server would refuse the log of this host's member."""
        fault = log_fault(self.file)
        if fault:
            own = self.address()
            others = [address for address in addresses_in(self.file) if address != own]
            raise UserError(
                (
                    "ovsdb-server cannot start, because this host's Raft log of the intent database is "
                    f"damaged: {fault}"
                ),
                (
                    f"copy the database again from the other members: vswitchctl db join --replace {own} "
                    f"{' '.join(others)}"
                ),
            )

    def check_exists(self) -> None:
        """Raises Unreachable where this host has no database: its daemon may use that of other hosts."""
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
        """Convert the served database to this version's schema, if it is older; both versions.

        In a cluster the first host that is upgraded does so for all. Raises UserError, Unreachable.
        """
        return convert_served(self.remote, schema_file(), self.file)

    def open_gate(self) -> None:
        """Start the relay for other hosts, if members use TLS. Needs this version's schema, for its roles.

        Raises UserError, Conflict where another program has the port.
        """
        address = self.address()
        if not address.startswith("ssl:") or self.gate.pid is not None:
            return
        place = member_address(address)._replace(port=self._port)
        check_free(place, may_come=True)
        listener = self._run / "intent-gate.db"
        write_listener(listener, f"pssl:{place.port}:{place.host}")
        relay = f"relay:{DATABASE}:{self.remote}"
        options = tls_arguments(self._pki)
        self._ovsdb_server("intent-gate", f"--remote={LISTENER}", *options, relay, str(listener)).start()

    def address(self) -> str:
        """The address at which this host's member listens for the others; '' without a member."""
        return run_tool("db-local-address", str(self.file)).strip() if self.clustered else ""

    def prepare(self) -> None:
        """Create or upgrade the standalone file. Not for a member's. Raises UserError."""
        if self.left_file.exists() and not self.file.exists():
            raise UserError(
                "this host has left the cluster and has no database of its own",
                (
                    f"list the cluster's members in {PREFIX}INTENT_REMOTE, or delete the file "
                    f"{self.left_file} to start with an empty database"
                ),
            )
        prepare_database(self.file, schema_file())

    def down(self) -> None:
        """Stop both servers. Raises UserError where one does not end."""
        self.gate.stop()
        self.daemon.stop()
        for path in (self.socket, self._run / "intent-gate.db"):
            path.unlink(missing_ok=True)

    def purge(self) -> None:
        """Delete the database, its kept copies, and its logs."""
        for daemon in (self.daemon, self.gate):
            daemon.log.unlink(missing_ok=True)
        for path in (*self._state.glob(f"{self.file.name}*"), *self._state.glob(f".{self.file.name}*~lock~")):
            path.unlink()

    def command(self, name: str, *arguments: str) -> str:
        """The output of a command of ovs-appctl(8) to ovsdb-server. Raises Unreachable, UserError."""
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
        """Status columns of the database in _Server, ovsdb-server(5). Raises Unreachable."""
        select = {"op": "select", "table": "Database", "where": WHERE, "columns": columns}
        (answer,) = ask(self.remote, "transact", ["_Server", select], self._seconds)
        row: dict[str, Any] = answer["rows"][0]
        return row

    def wait(self, seconds: float, until: str, *rows: Mapping[str, Any]) -> bool:
        """Wait for a status of the database in _Server (RFC 7047 section 5.2.6); False after the timeout.

        Without rows, until there is no such database.
        """
        wait = {
            "op": "wait", "table": "Database", "where": WHERE, "columns": list(rows[0]) if rows else ["name"],
            "until": until, "rows": rows, "timeout": int(seconds * 1000),
        }  # fmt: skip
        request = self.remote, "transact", ["_Server", wait], seconds + GRACE_SECONDS
        try:
            (answer,) = ask(*request)
        except Unreachable:  # ovsdb-server ends new connections while a database is added or removed
            (answer,) = ask(*request)
        return "error" not in answer


def check_free(address: ServerAddress, *, may_come: bool = False) -> None:
    """Raises UserError, Conflict where no server can listen at `address`.

    may_come: the host may get the address later, as during a boot: ovsdb-server tries again until then
    (reconfigure_remotes in ovsdb/ovsdb-server.c, raft_run in ovsdb/raft.c).
    """
    family = socket.AF_INET6 if address.address.version == 6 else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((str(address.address), address.port))
        except OSError as error:
            if may_come and error.errno == errno.EADDRNOTAVAIL:
                return
            kind = Conflict if error.errno == errno.EADDRINUSE else UserError
            raise kind(
                f"this host cannot listen at {address}: {error.strerror}",
                "specify an IP address of this host and a free port",
            ) from error
