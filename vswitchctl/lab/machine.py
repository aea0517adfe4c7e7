"""A machine of a lab, from outside: start it, cut its power, run commands in it, list its daemons.

Its first process (`boot.py`) is identified by the lock that it holds: a reused process id is no danger.
"""

from __future__ import annotations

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
from vswitchctl.drivers.syscalls import HOST_NAMESPACES, setns
from vswitchctl.errors import Conflict, NotFound, UserError
from vswitchctl.lab.boot import COPIED, LOCK
from vswitchctl.time_scale import scaled

KILL_SECONDS: Final = scaled(30.0)
"""How long the kernel may take to end all processes of a machine."""

REAP_SECONDS: Final = scaled(2.0)
"""How long it may take until an ended process is reaped."""

_FLOCK: Final = struct.Struct("hhqqi")
"""struct flock: type, whence, start, length, process id; fcntl(2)."""


class Daemon(NamedTuple):
    """pidfile: inside the machine."""

    program: str
    pidfile: Path


DAEMONS: Final = {
    "daemon": Daemon("vswitchctl", Path("/run/vswitchctl/daemon.pid")),
    "ovs": Daemon("ovs-vswitchd", Path("/run/vswitchctl/ovs/ovs-vswitchd.pid")),
    "db": Daemon("ovsdb-server", Path("/run/vswitchctl/intent.pid")),
    "libvirt": Daemon("libvirtd", Path("/run/libvirtd.pid")),
}


class First(NamedTuple):
    """Process 1 of a machine, as it is known here."""

    pid: int
    pidfd: int


class _Process(NamedTuple):
    """One of a machine's. inside: its process id there. runs: it is no zombie."""

    pid: int
    inside: int | None
    runs: bool


@dataclass(frozen=True, slots=True)
class Machine:
    """directory: its disk; the last part of the path is the machine's name."""

    directory: Path

    @property
    def name(self) -> str:
        return self.directory.name

    @property
    def pid(self) -> int | None:
        """Its first process, None where it is off. Raises Conflict where that is in another PID namespace."""
        try:
            file = os.open(self.directory / LOCK, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            return None
        try:
            question = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
            kind, *_, holder = _FLOCK.unpack(fcntl.fcntl(file, fcntl.F_GETLK, question))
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
    def process(self) -> Iterator[First]:
        """Its first process. Raises NotFound where it is off."""
        while (pid := self.pid) is not None:
            try:
                handle = os.pidfd_open(pid)
            except ProcessLookupError:
                continue
            try:
                if self.pid == pid:  # it held the lock before and after: the handle is its own
                    yield First(pid, handle)
                    return
            finally:
                os.close(handle)
        raise self._off()

    def _off(self) -> NotFound:
        return NotFound(
            f"lab host '{self.name}' is powered off", "to power the host on again, run: vswitchctl lab heal"
        )

    def start(self, files: Mapping[str, str]) -> None:
        """Switch it on where it is off; with `files` ('etc/hosts') on its disk. Raises UserError."""
        if self.pid is not None:
            return
        for name in COPIED:
            (self.directory / name).mkdir(exist_ok=True)
            shutil.rmtree(self.directory / f".{name}", ignore_errors=True)  # overlayfs wants it empty
            (self.directory / f".{name}").mkdir()
        for path, text in files.items():
            (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / path).write_text(text)
        (self.directory / LOCK).touch(0o600)
        command = [sys.executable, "-Pm", "vswitchctl.lab.boot", str(self.directory)]
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            start_new_session=True,
            check=False,
        )
        if done.stderr or done.returncode:
            said = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
            raise UserError(f"lab host '{self.name}' did not start: {said[-1]}")

    def cut_power(self) -> None:
        """End everything in it at once; returns once it has ended. Raises UserError where it does not."""
        with suppress(NotFound), self.process() as first:
            signal.pidfd_send_signal(first.pidfd, signal.SIGKILL)
            poll = select.poll()
            poll.register(first.pidfd, select.POLLIN)
            # It is gone once all others were reaped. Processes that entered from here are reaped here:
            # in some containers never.
            for seconds in (REAP_SECONDS, KILL_SECONDS):
                if poll.poll(seconds * 1000) or not any(one.runs for one in _processes(first.pid)):
                    return
            raise UserError(
                (
                    f"lab host '{self.name}' still has processes {KILL_SECONDS:.0f} seconds after they were "
                    "killed"
                ),
                "run 'dmesg' to find out why the processes are blocked in the kernel",
            )

    def remove(self) -> None:
        """End everything in it, and let nothing start there any more; its directory may be deleted then.

        Raises UserError where it does not end.
        """
        try:
            file = os.open(self.directory / LOCK, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            return
        try:
            while True:
                self.cut_power()
                # One that is being started right now has no lock yet, and ends when it does not get it.
                with suppress(BlockingIOError):
                    fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
            (self.directory / LOCK).unlink()
        finally:
            os.close(file)

    def enter(self) -> None:
        """Move this process, which may have no other thread, into it; its children are there entirely.

        Raises NotFound where it is off.
        """
        with self.process() as first:
            setns(first.pidfd, HOST_NAMESPACES)

    def run(
        self, arguments: Sequence[str], environment: Mapping[str, str], report: Callable[[str], None]
    ) -> int:
        """Run a command in it; its exit code. report: called with each line that it prints."""
        with subprocess.Popen(
            [sys.executable, "-Pm", "vswitchctl.lab.inside", str(self.directory), *arguments],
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
        """Where a file of it is found from here, also one under its /run. Raises NotFound where it is off."""
        pid = self.pid
        if pid is None:
            raise self._off()
        return Path(f"/proc/{pid}/root{inside}")

    def processes(self) -> dict[str, int]:
        """Which of DAEMONS run, with their process ids on this machine."""
        pid = self.pid
        if pid is None:
            return {}
        root = Path(f"/proc/{pid}/root")
        found = ((name, read_pid(one.pidfile, one.program, root)) for name, one in DAEMONS.items())
        outside = {one.inside: one.pid for one in _processes(pid)}
        return {name: outside[own] for name, own in found if own in outside}

    def kill(self, daemon: str) -> None:
        """End one of DAEMONS as a crash does. Raises NotFound where it does not run."""
        while (pid := self.processes().get(daemon)) is not None:
            with suppress(ProcessLookupError):
                handle = os.pidfd_open(pid)
                try:
                    if self.processes().get(daemon) == pid:
                        signal.pidfd_send_signal(handle, signal.SIGKILL)
                        wait_exit(pid, KILL_SECONDS)
                        return
                finally:
                    os.close(handle)
        raise NotFound(
            f"the program {DAEMONS[daemon].program} is not running on host '{self.name}'",
            "to see which programs are running, run: vswitchctl lab status",
        )


def _processes(first: int) -> Iterator[_Process]:
    """Those in the namespace of a machine's first process, but for that one."""
    with suppress(FileNotFoundError, ProcessLookupError):
        home = Path(f"/proc/{first}/ns/pid").stat().st_ino
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit() and int(entry.name) != first:
                # A container's first process may be closed even to root, and is no machine's.
                with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
                    if (entry / "ns" / "pid").stat().st_ino == home:
                        yield _process(int(entry.name), (entry / "status").read_text())


def _process(pid: int, status: str) -> _Process:
    """status: of proc(5)."""
    values = dict(line.split(":", 1) for line in status.splitlines())
    return _Process(pid, int(values["NSpid"].split()[-1]), values["State"].split()[0] not in ("Z", "X"))
