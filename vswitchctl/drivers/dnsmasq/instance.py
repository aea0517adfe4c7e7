"""Start, stop and reload one dnsmasq process in a network namespace.

dnsmasq runs as an unprivileged user and cannot read the daemon's private directory. Each dnsmasq therefore
has its own configuration directory, which outlives the daemon.

SIGHUP ends no DHCPv4 lease, and an old lease would keep its client's name in DNS and withhold the address
from a new client. A reload therefore suffices only for new reservations, options and DNS names. Other changes
need a restart, and so does a device that was created again, because the DHCP socket can stay bound to the
deleted one.

After a restart, the daemon empties the namespace's neighbour cache, because an address may have moved.

The file `loaded` is absent during a change, so a crash at that time leads to a restart.
"""

import errno
import fcntl
import grp
import json
import os
import pwd
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.distribution import DNSMASQ, install_remedy, locate_program
from vswitchctl.drivers import apparmor
from vswitchctl.drivers.dnsmasq.last_advertisement import send_last_advertisement
from vswitchctl.drivers.netns import enter, run_in_namespace, runs_in
from vswitchctl.drivers.processes.pidfile import end_process, find_pids, read_pid
from vswitchctl.drivers.processes.program_files import ProgramRecord, program_output
from vswitchctl.errors import UserError
from vswitchctl.model.state.dns_rules import NameRules, covering_patterns
from vswitchctl.runtime.time_scale import scaled

DIRECTORY: Final = Path("/run/vswitchctl-dhcp")
"""This directory has a subdirectory for each dnsmasq instance, named after the instance's namespace."""

PROGRAM: Final = "dnsmasq"
USER: Final = "dnsmasq"
"""dnsmasq switches to this user after it has opened its sockets.

The dnsmasq packages of Debian and Fedora create the user.
"""

UNPRIVILEGED_UID: Final = 65534
"""dnsmasq runs with this UID if the host has no user named dnsmasq.

The UID owns no files (DEFAULT_OVERFLOWUID in linux/highuid.h).
"""

# The module and the pidfile of the keeper process, which restarts dnsmasq instances that exit.
KEEPER: Final = "vswitchctl.drivers.dnsmasq.keeper"
KEEPER_PIDFILE: Final = "keeper.pid"

FORMER_KEEPER_PIDFILE: Final = "former-keeper.pid"
"""The keeper of an earlier daemon relays DNS queries until the new keeper has loaded and stops it."""

RELAY_PIDFILE: Final = "relay.pid"
"""The file in an instance's directory that names the keeper which has opened the DNS relay."""

LOG_COMMAND: Final = "journalctl -t dnsmasq"
"""The command that shows the messages of dnsmasq."""

START_TIMEOUT: Final = scaled(20.0)

SETTINGS = "dnsmasq.conf"
RESERVATIONS = "reservations"
OPTIONS = "options"
NAMES = "names"
SERVERS = "servers"
RESOLVERS = "resolvers"

ADVERTISEMENTS = "advertisements"
"""The file with the input of the keeper's router advertisements. It is empty if dnsmasq sends them."""

NAME_RULES = "name-rules"
"""The file with the input of the DNS relay."""

NAME_PROBLEM = "name-problem"
"""The file with the reason why the DNS relay cannot store learned addresses."""

REFUSED_QUERIES = "refused-queries"
"""The DNS relay writes this file while the network exceeds its rate limit."""

SILENT_RESOLVERS = "silent-resolvers"
"""The DNS relay keeps writing this file while no resolver answers."""

DEVICE: Final = "eth0"
"""The name of the network interface on which dnsmasq listens inside its namespace.

The name must match the name in `features/dhcp/compile_dnsmasq.py`.
"""

DEVICE_INDEX: Final = "device-index"
"""The name of the file with the ifindex that the service's device had when dnsmasq started.

dnsmasq binds its DHCP socket to that device. In a network without IPv6, version 2.90 does not bind it again
to a replacement with the same name.
"""

RELOADABLE_FILES: Final = frozenset({RESERVATIONS, OPTIONS, NAMES, SERVERS, NAME_RULES})
"""On SIGHUP, dnsmasq reloads these files and empties its cache (see NOTES in dnsmasq(8))."""

TENANT: Final = "tenant"
"""The name of the file that says whose leases and cached DNS replies the running dnsmasq has.

Another tenant needs a new process. The file is missing if release 0.8.0 started dnsmasq.
"""

LOADED: Final = "loaded"
"""The name of a file with the PID of the dnsmasq that has loaded the current configuration.

If the file is missing, a configuration change was interrupted. The daemon then restarts dnsmasq to clear
stale leases.
"""

_IPV6_FORWARDING: Final = Path("/proc/sys/net/ipv6/conf/all/forwarding")


def find_dnsmasq() -> str:
    """Return the path of the dnsmasq program. Raises UserError if dnsmasq is not installed."""
    program = locate_program(PROGRAM)
    if program is None:
        raise UserError(
            "this host cannot serve DHCP and DNS, because dnsmasq is not installed",
            install_remedy(DNSMASQ),
        )
    return program


class RelayInput(NamedTuple):
    """The contents of the file `NAME_RULES`. `sockets` is the directory of the switch's sockets."""

    network: str
    bridge: str
    sockets: str
    rules: NameRules


@dataclass(frozen=True, slots=True)
class Instance:
    """A dnsmasq process and its files. The directory is named after the process's namespace."""

    directory: Path

    @property
    def namespace(self) -> str:
        return self.directory.name

    @property
    def pidfile(self) -> Path:
        return self.directory / "pid"

    @property
    def pid(self) -> int | None:
        """Return the PID of dnsmasq, or None if dnsmasq is not running.

        If the network namespace was recreated, a dnsmasq in the old namespace is ignored.
        """
        pid = read_pid(self.pidfile, PROGRAM)
        return pid if pid is not None and runs_in(pid, self.namespace) else None

    @property
    def has_process(self) -> bool:
        """Return whether dnsmasq runs. Unlike `pid`, this property does not enter the network namespace."""
        return read_pid(self.pidfile, PROGRAM) is not None

    @property
    def problem(self) -> str:
        """Return why dnsmasq cannot serve its network, or '' if its process runs."""
        pid = self.pid
        if pid is None:
            try:
                find_dnsmasq()
            except UserError as error:
                return str(error)
            return "dnsmasq is not running"
        with suppress(FileNotFoundError, ProcessLookupError):
            # In /proc/PID/stat, the process state is the first field after the last ')' (proc(5)).
            state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
            if state == "T":
                return "dnsmasq was stopped by a signal"
        return ""

    @property
    def age(self) -> float:
        """Return the seconds since dnsmasq was last started, or 0 if it is being started now."""
        try:
            return time.time() - self.pidfile.stat().st_mtime
        except FileNotFoundError:
            return 0.0

    @property
    def wanted(self) -> bool:
        """Return whether dnsmasq should run, which is the case while its configuration file exists."""
        return (self.directory / SETTINGS).exists()

    @property
    def owner(self) -> str:
        """Return the network that this dnsmasq serves, such as 'site/networks/web'.

        The name is stored in the first line of the configuration file.
        """
        try:
            with (self.directory / SETTINGS).open() as file:
                return file.readline().removeprefix("# ").strip()
        except FileNotFoundError:
            return ""

    @property
    def domains(self) -> list[str]:
        """Return the domains whose names this dnsmasq resolves itself."""
        lines = (self._read(SETTINGS) or "").splitlines()
        return [line.removeprefix("local=").strip("/") for line in lines if line.startswith("local=")]

    def resolves_any(self, names: Iterable[str]) -> bool:
        """Check whether one of the names belongs to a record or a domain, so that it is never forwarded."""
        lines = set[str]()
        for file in (SETTINGS, SERVERS):
            lines.update((self._read(file) or "").splitlines())
        for name in names:
            for pattern in covering_patterns(name):
                if f"server=/{pattern}/" in lines or f"local=/{pattern.removeprefix('*.')}/" in lines:
                    return True
        return False

    def read_relay_input(self) -> RelayInput | None:
        """Return the rules of the DNS relay, or None if it only forwards."""
        text = self._read(NAME_RULES)
        if not text:
            return None
        network, bridge, sockets, values = json.loads(text)
        # JSON has turned the tuples among the fields into lists.
        rules = NameRules._make(tuple(value) if isinstance(value, list) else value for value in values)
        return RelayInput(network, bridge, sockets, rules)

    @property
    def has_relay(self) -> bool:
        return read_pid(self.directory / RELAY_PIDFILE, KEEPER) is not None

    def report_relay(self) -> None:
        """Record that this process relays the DNS queries, unless the directory is gone or full."""
        with suppress(OSError):
            self._write(RELAY_PIDFILE, str(os.getpid()))

    @property
    def name_problem(self) -> str:
        return self._read(NAME_PROBLEM) or ""

    def report_name_problem(self, problem: str) -> None:
        """Leave the problem for the daemon's health check, unless the directory is gone or full."""
        with suppress(OSError):
            if not problem:
                (self.directory / NAME_PROBLEM).unlink(missing_ok=True)
            elif problem != self.name_problem:
                self._write(NAME_PROBLEM, problem)

    def has_refused_queries(self, seconds: float) -> bool:
        """Check whether the network has exceeded its rate limit within this time."""
        return self._is_recent(REFUSED_QUERIES, seconds)

    def has_silent_resolvers(self, seconds: float) -> bool:
        return self._is_recent(SILENT_RESOLVERS, seconds)

    def _is_recent(self, name: str, seconds: float) -> bool:
        with suppress(FileNotFoundError):
            return 0 <= time.time() - (self.directory / name).stat().st_mtime < seconds
        return False

    def report_resolvers(self, *, are_silent: bool) -> None:
        with suppress(OSError):
            if are_silent:
                self._write(SILENT_RESOLVERS, "")
            else:
                (self.directory / SILENT_RESOLVERS).unlink()

    def report_refused_queries(self) -> None:
        """Leave a mark for the daemon's health check, unless the directory is gone or full."""
        with suppress(OSError):
            if not self.has_refused_queries(1.0):
                self._write(REFUSED_QUERIES, "")

    def find_replaced_file(self) -> str:
        """Return the program or library that an update has replaced since dnsmasq started, or ''."""
        if not self.has_process:
            return ""
        try:
            return ProgramRecord(self.pidfile).find_replaced_file(find_dnsmasq())
        except UserError:  # dnsmasq is uninstalled, so there is nothing newer to start.
            return ""

    def can_restart(self) -> bool:
        """Check whether the installed dnsmasq runs and accepts the settings.

        Return False after an interrupted change, because `update` must finish it and then restarts dnsmasq.
        """
        check = "--test", f"--conf-file={self.directory / SETTINGS}"
        return self._read(LOADED) is not None and program_output(find_dnsmasq(), *check) is not None

    def update(self, files: Mapping[str, str]) -> bool:
        """Write the configuration files, and start, restart or reload dnsmasq to apply them.

        Return whether a new process was started. Raises UserError if dnsmasq does not start, and OSError if a
        file cannot be written.
        """
        self._prepare_directory()
        changed = {name: text for name, text in files.items() if self._read(name) != text}
        pid = self.pid
        must_start = (
            pid is None
            or self._read(LOADED) != str(pid)
            or self._needs_restart(changed)
            or self._has_new_device()
            or (bool(changed) and self._is_locked_out())
        )
        if not must_start and not changed:
            return False
        if SETTINGS in changed and not _advertises(changed[SETTINGS]) and not files.get(ADVERTISEMENTS):
            self.withdraw_router()
        (self.directory / LOADED).unlink(missing_ok=True)
        for name, text in changed.items():
            self._write(name, text)
        if pid is None or must_start:
            self.start()
            return True
        if changed.keys() & RELOADABLE_FILES:
            os.kill(pid, signal.SIGHUP)
        self._write(LOADED, str(pid))
        return False

    @property
    def advertisements(self) -> str:
        return self._read(ADVERTISEMENTS) or ""

    @property
    def router_lifetime(self) -> int:
        """Return the lifetime of the default route that dnsmasq advertises, or 0 if it advertises none."""
        for line in (self._read(SETTINGS) or "").splitlines():
            if line.startswith("ra-param="):
                return int(line.rpartition(",")[2])
        return 0

    def withdraw_router(self) -> None:
        """Withdraw the IPv6 default route of the clients, if the service sends router advertisements."""
        if _advertises(self._read(SETTINGS) or "") or self.advertisements:
            with suppress(OSError):  # Without its device, the service has no clients.
                send_last_advertisement(self.namespace, DEVICE)

    def _needs_restart(self, changed: Mapping[str, str]) -> bool:
        """Check whether the changed files require a restart of dnsmasq instead of a reload.

        Changing or deleting a DHCP reservation requires a restart. After a reload, the old lease would still
        occupy its IP address and DNS name. See lease_update_from_configs in src/lease.c and DHCPDISCOVER in
        src/rfc2131.c of dnsmasq 2.90.
        """
        if SETTINGS in changed or (TENANT in changed and self._read(TENANT) is not None):
            return True
        if changed.get(SERVERS) and not self._reads_servers():
            return True
        if RESERVATIONS not in changed:
            return False
        former_lines = (self._read(RESERVATIONS) or "").splitlines()
        return not set(former_lines) <= set(changed[RESERVATIONS].splitlines())

    def _is_locked_out(self) -> bool:
        """Check whether AppArmor has begun to deny dnsmasq its files. A reload would then fail unnoticed."""
        return apparmor.is_enforced(PROGRAM) and not self.can_restart()

    @property
    def _servers_option(self) -> str:
        return f"--servers-file={self.directory / SERVERS}"

    def _reads_servers(self) -> bool:
        """Check whether the running dnsmasq knows the file `SERVERS`, which release 0.10.0 did not pass."""
        try:
            return self._servers_option in Path(f"/proc/{self.pid}/cmdline").read_text().split("\0")
        except FileNotFoundError, ProcessLookupError:
            return False

    def _has_new_device(self) -> bool:
        """Check whether the service's device was replaced. An older release did not record its ifindex."""
        recorded = self._read(DEVICE_INDEX)
        return recorded is not None and self._device_index() not in ("", recorded)

    def _device_index(self) -> str:
        """Return the ifindex of the service's device as text, or '' if the device does not exist."""
        try:
            return str(run_in_namespace(self.namespace, lambda: socket.if_nametoindex(DEVICE)))
        except OSError:
            return ""

    def _prepare_directory(self) -> None:
        """Create the directory or correct its mode, so that dnsmasq can read it whatever the umask is."""
        self.directory.mkdir(mode=0o700, exist_ok=True)
        os.chown(self.directory, -1, _user().pw_gid)
        self.directory.chmod(0o750)

    def _read(self, name: str) -> str | None:
        try:
            return (self.directory / name).read_text()
        except FileNotFoundError:
            return None

    def _write(self, name: str, text: str) -> None:
        draft = self.directory / f".{name}"
        draft.write_text(text)
        draft.chmod(0o640)
        os.chown(draft, -1, _user().pw_gid)
        draft.replace(self.directory / name)

    def start(self) -> None:
        """Stop any earlier dnsmasq, and start a new process. Return when it is ready for requests.

        Raises UserError with the message of dnsmasq if it does not start.
        """
        program = find_dnsmasq()
        self.stop()
        self._prepare_directory()
        ProgramRecord(self.pidfile).write(program)
        self._write(DEVICE_INDEX, self._device_index())
        # A temporary thread enters the network namespace, so that the caller's namespace does not change.
        with ThreadPoolExecutor(1) as thread:
            thread.submit(self._start, program).result()
        self._write(LOADED, str(self.pid))

    def _start(self, program: str) -> None:
        enter(self.namespace)
        if _IPV6_FORWARDING.exists():
            # Turn on IPv6 forwarding, so that the namespace's neighbour advertisements have the Router flag.
            # Without the Router flag, clients delete their default route (RFC 4861 section 7.2.5).
            # Turning on IPv6 forwarding is safe, because `no_forwarding.py` blocks all forwarded packets.
            _IPV6_FORWARDING.write_text("1")
        command = [
            program,
            f"--conf-file={self.directory / SETTINGS}",
            f"--pid-file={self.pidfile}",
            f"--dhcp-hostsfile={self.directory / RESERVATIONS}",
            f"--dhcp-optsfile={self.directory / OPTIONS}",
            f"--addn-hosts={self.directory / NAMES}",
            self._servers_option,
            f"--user={_user().pw_name}",
            f"--group={grp.getgrgid(_user().pw_gid).gr_name}",
        ]
        try:
            result = subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                cwd="/",
                env={**os.environ, "LANGUAGE": "C"},  # `_start_error` reads the message.
                timeout=START_TIMEOUT,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise UserError(f"dnsmasq was not ready after {START_TIMEOUT:.0f} seconds") from error
        if result.returncode != 0:
            error_lines = result.stderr.strip().splitlines() or [f"exit code {result.returncode}"]
            raise self._start_error(error_lines[-1].removeprefix("dnsmasq: "))

    def _start_error(self, reason: str) -> UserError:
        message = f"dnsmasq does not start: {reason}"
        if reason.endswith(os.strerror(errno.EACCES)) and apparmor.is_enforced(PROGRAM):
            return UserError(
                f"{message}, because its AppArmor profile does not allow that file",
                apparmor.allow_remedy(PROGRAM, self.directory.parent),
            )
        return UserError(message)

    def stop(self) -> None:
        """Stop dnsmasq, even if it runs in a namespace that was deleted."""
        pid = read_pid(self.pidfile, PROGRAM)
        if self.pidfile.exists() and self._read(LOADED) is None:
            # Stop any duplicate dnsmasq processes that an older vswitchctl release left running.
            for other_pid in find_pids(self.pidfile, PROGRAM):
                if other_pid != pid and runs_in(other_pid, self.namespace):
                    end_process(other_pid)
        if pid is not None:
            end_process(pid)

    def remove(self) -> None:
        """Stop dnsmasq and delete its files, so that the instance is not restarted."""
        (self.directory / SETTINGS).unlink(missing_ok=True)
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)


def _advertises(settings: str) -> bool:
    return "enable-ra" in settings.splitlines()


@contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Hold the file lock that is required to start or stop any dnsmasq instance."""
    directory.mkdir(mode=0o711, parents=True, exist_ok=True)
    directory.chmod(0o711)  # Override the umask, so that the dnsmasq user can reach its files.
    lock = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


def list_instances(directory: Path) -> tuple[Instance, ...]:
    """Return every dnsmasq instance that has a directory, whether or not its process is running."""
    if not directory.exists():
        return ()
    return tuple(Instance(path) for path in sorted(directory.iterdir()) if path.is_dir())


def process_name(owner: str) -> str:
    """Return a label such as 'dnsmasq of site/networks/web' for the log of process restarts."""
    return f"dnsmasq of {owner}"


def signal_keeper(directory: Path) -> None:
    """Make the keeper read its files again, if it runs."""
    pid = read_pid(directory / KEEPER_PIDFILE, KEEPER)
    if pid is not None:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGHUP)


def stop_keeper(directory: Path) -> None:
    """Stop the keeper process, which restarts dnsmasq instances that exit."""
    stop_by_pidfile(directory / KEEPER_PIDFILE)
    stop_by_pidfile(directory / FORMER_KEEPER_PIDFILE)


def make_way_for_keeper(directory: Path) -> None:
    """Leave at most one keeper running, and record it as the former keeper for its successor to stop.

    The caller must hold the directory's lock.
    """
    current = directory / KEEPER_PIDFILE
    former = directory / FORMER_KEEPER_PIDFILE
    if read_pid(former, KEEPER) is not None:
        # The current keeper has never taken over, because the former one still runs.
        stop_by_pidfile(current)
    elif current.exists():
        current.replace(former)


def stop_by_pidfile(pidfile: Path) -> None:
    pid = read_pid(pidfile, KEEPER)
    if pid is not None:
        end_process(pid)
    pidfile.unlink(missing_ok=True)


def stop_services() -> None:
    """Stop all dnsmasq instances and their supervisor process.

    This function is called, for example, when Open vSwitch is stopped. The processes stay stopped until the
    vswitchctl daemon starts again.
    """
    stop_keeper(DIRECTORY)
    for instance in list_instances(DIRECTORY):
        instance.stop()


def _user() -> pwd.struct_passwd:
    try:
        return pwd.getpwnam(USER)
    except KeyError:
        return pwd.getpwuid(UNPRIVILEGED_UID)
