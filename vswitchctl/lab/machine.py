"""Control a lab host from outside: start it, power it off, run commands and list its daemons.

The host's init process (`boot.py`) is identified by a file lock that the process holds. A reused PID
therefore cannot be mistaken for the init process.
"""

import fcntl
import os
import select
import shutil
import signal
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.processes.pidfile import read_pid, wait_exit
from vswitchctl.drivers.syscalls import HOST_NAMESPACES, pidfd_open, pidfd_send_signal
from vswitchctl.errors import Conflict, NotFound, UserError
from vswitchctl.lab.boot import LOCK_FILE, OVERLAY_DIRECTORIES
from vswitchctl.runtime.time_scale import scaled

KILL_TIMEOUT: Final = scaled(30.0)
"""The kernel has this many seconds to terminate all processes of a lab host."""

REAP_TIMEOUT: Final = scaled(2.0)
"""A terminated process is expected to be reaped within this many seconds."""

_FLOCK: Final = struct.Struct("hhqqi")
"""This is the layout of struct flock in fcntl(2): type, whence, start, length and PID."""


class Daemon(NamedTuple):
    """A daemon that runs on a lab host. `pidfile` is a path inside the lab host."""

    program: str
    pidfile: Path


DAEMONS: Final = {
    "daemon": Daemon("vswitchctl", Path("/run/vswitchctl/daemon.pid")),
    "ovs": Daemon("ovs-vswitchd", Path("/run/vswitchctl/ovs/ovs-vswitchd.pid")),
    "db": Daemon("ovsdb-server", Path("/run/vswitchctl/intent.pid")),
    "libvirt": Daemon("libvirtd", Path("/run/libvirtd.pid")),
}


class InitProcess(NamedTuple):
    """The init process of a lab host, as seen from the caller's PID namespace."""

    pid: int
    pidfd: int


class _Process(NamedTuple):
    """A process on a lab host.

    The field `inside` is the PID as seen from within the lab host. The field `runs` is false once the process
    has exited.
    """

    pid: int
    inside: int | None
    runs: bool


@dataclass(frozen=True, slots=True)
class Machine:
    """A container that emulates a lab host or the lab's underlay network.

    `directory` serves as the container's disk. The last component of that path is the container's name.
    """

    directory: Path

    @property
    def name(self) -> str:
        return self.directory.name

    @property
    def pid(self) -> int | None:
        """Return the PID of the lab host's init process, or None if the host is powered off.

        Raises Conflict if the init process is not visible in the caller's PID namespace.
        """
        try:
            file = os.open(self.directory / LOCK_FILE, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            return None
        try:
            lock_query = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
            kind, *_, holder = _FLOCK.unpack(fcntl.fcntl(file, fcntl.F_GETLK, lock_query))
        finally:
            os.close(file)
        if kind == fcntl.F_UNLCK:
            return None
        if holder <= 0:
            raise Conflict(
                f"lab host '{self.name}' runs in another PID namespace",
                "run the command in the container that started the lab",
            )
        return int(holder)

    @contextmanager
    def process(self) -> Iterator[InitProcess]:
        """Yield the lab host's init process. Raises NotFound if the host is powered off."""
        while (pid := self.pid) is not None:
            try:
                handle = pidfd_open(pid)
            except ProcessLookupError:
                continue
            try:
                # Look up init's PID again, in case another process reused the PID before `pidfd_open`.
                if self.pid == pid:
                    yield InitProcess(pid, handle)
                    return
            finally:
                os.close(handle)
        raise self._powered_off_error()

    def _powered_off_error(self) -> NotFound:
        return NotFound(
            f"lab host '{self.name}' is powered off", "to power the host on again, run: vswitchctl lab heal"
        )

    def start(self, files: Mapping[str, str], number: int = 0) -> None:
        """Write `files` to the lab host's disk and start the host, unless it is already running.

        `files` maps relative paths such as 'etc/hosts' to their content, and `number` is the host's position
        in the lab. Raises UserError.
        """
        if self.pid is not None:
            return
        for name in OVERLAY_DIRECTORIES:
            (self.directory / name).mkdir(exist_ok=True)
            # Recreate the work directory, because overlayfs requires it to be empty.
            shutil.rmtree(self.directory / f".{name}", ignore_errors=True)
            (self.directory / f".{name}").mkdir()
        for path, text in files.items():
            (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / path).write_text(text)
        (self.directory / LOCK_FILE).touch(0o600)
        command = [sys.executable, "-Pm", "vswitchctl.lab.boot", str(self.directory), str(number)]
        result = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            start_new_session=True,
            check=False,
        )
        if result.stderr or result.returncode:
            error_lines = result.stderr.strip().splitlines() or [f"exit code {result.returncode}"]
            raise UserError(f"lab host '{self.name}' did not start: {error_lines[-1]}")

    def cut_power(self) -> None:
        """Kill all processes of the lab host at once, and wait until they have exited.

        Raises UserError if processes are still running after the timeout.
        """
        with suppress(NotFound), self.process() as init:
            pidfd_send_signal(init.pidfd, signal.SIGKILL)
            poll = select.poll()
            poll.register(init.pidfd, select.POLLIN)
            # Treat the lab host as stopped once init has exited or only zombie processes remain.
            # Init may never exit, because the kernel makes it wait until all zombies have been reaped.
            # If the lab runs in a container, commands started from outside may stay zombies forever.
            # Check after a short wait, and once more after a long one.
            for seconds in (REAP_TIMEOUT, KILL_TIMEOUT):
                has_init_exited = bool(poll.poll(seconds * 1000))
                if has_init_exited or not any(process.runs for process in _list_processes(init.pid)):
                    return
            raise UserError(
                (
                    f"lab host '{self.name}' still has processes {KILL_TIMEOUT:.0f} seconds after they were "
                    "killed"
                ),
                "run 'dmesg' to find out why the processes are blocked in the kernel",
            )

    def remove(self) -> None:
        """Power off the lab host and prevent it from restarting, so that its directory can be deleted.

        Raises UserError if the host's processes do not exit.
        """
        try:
            file = os.open(self.directory / LOCK_FILE, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            return
        try:
            while True:
                self.cut_power()
                # Hold the file lock to prevent a restart. A new init process exits if the lock is taken.
                with suppress(BlockingIOError):
                    fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
            (self.directory / LOCK_FILE).unlink()
        finally:
            os.close(file)

    def enter(self) -> None:
        """Move the calling process, which must have only one thread, into the lab host's namespaces.

        The PID namespace applies only to new child processes. Raises NotFound if the host is powered off.
        """
        with self.process() as init:
            os.setns(init.pidfd, HOST_NAMESPACES)

    def run(
        self, arguments: Sequence[str], environment: Mapping[str, str], report: Callable[[str], None]
    ) -> int:
        """Run a command on the lab host and return its exit code.

        `report` is called with each line that the command prints.
        """
        with subprocess.Popen(
            [sys.executable, "-Pm", "vswitchctl.lab.run_in_host", str(self.directory), *arguments],
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            for line in process.stdout or ():
                report(line.strip())
        return process.returncode

    def path(self, inside: str) -> Path:
        """Translate a path inside the lab host to a path that the caller can open from outside.

        The result leads through /proc, so it reaches private mounts such as /run. Raises NotFound if the host
        is powered off.
        """
        pid = self.pid
        if pid is None:
            raise self._powered_off_error()
        return Path(f"/proc/{pid}/root{inside}")

    def processes(self) -> dict[str, int]:
        """Return the daemons that run on the lab host, with their PIDs in the caller's namespace."""
        pid = self.pid
        if pid is None:
            return {}
        root = Path(f"/proc/{pid}/root")
        inner_pids = (
            (name, read_pid(daemon.pidfile, daemon.program, root)) for name, daemon in DAEMONS.items()
        )
        outer_pids = {process.inside: process.pid for process in _list_processes(pid)}
        return {name: outer_pids[inner_pid] for name, inner_pid in inner_pids if inner_pid in outer_pids}

    def shut_down(self) -> None:
        """Let the daemon hand over its work and stop, and then cut the power. Raises UserError."""
        self.kill("daemon", signal.SIGPWR)
        self.cut_power()

    def kill(self, daemon: str, signal_number: int = signal.SIGKILL) -> None:
        """End a daemon, by default as in a crash. Raises NotFound if the daemon is not running."""
        while (pid := self.processes().get(daemon)) is not None:
            with suppress(ProcessLookupError):
                handle = pidfd_open(pid)
                try:
                    # Look up the PID again, in case another process reused it before `pidfd_open`.
                    if self.processes().get(daemon) == pid:
                        pidfd_send_signal(handle, signal_number)
                        wait_exit(pid, KILL_TIMEOUT)
                        return
                finally:
                    os.close(handle)
        raise NotFound(
            f"the program {DAEMONS[daemon].program} is not running on host '{self.name}'",
            "to see which programs are running, run: vswitchctl lab status",
        )


def _list_processes(init_pid: int) -> Iterator[_Process]:
    """Yield the processes of a lab host, except for its init process. `init_pid` is the PID of init."""
    with suppress(FileNotFoundError, ProcessLookupError):
        namespace_inode = Path(f"/proc/{init_pid}/ns/pid").stat().st_ino
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit() and int(entry.name) != init_pid:
                # Skip processes that have exited or cannot be inspected.
                # In a container, even root may be unable to inspect PID 1, which is not part of the lab.
                with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
                    if (entry / "ns" / "pid").stat().st_ino == namespace_inode:
                        yield _parse_process_status(int(entry.name), (entry / "status").read_text())


def _parse_process_status(pid: int, status: str) -> _Process:
    """Parse `status`, which is the content of /proc/PID/status (see proc(5))."""
    values = dict(line.split(":", 1) for line in status.splitlines())
    innermost_pid = int(values["NSpid"].split()[-1])
    is_zombie_or_dead = values["State"].split()[0] in ("Z", "X")
    return _Process(pid, inside=innermost_pid, runs=not is_zombie_or_dead)
