"""Collects the logs and thread stacks of running daemons for the report of a failed test.

The daemons are found through /proc, so the same code serves a single host, a hypervisor and a lab. The
collection has to happen before the teardown, which deletes the logs.
"""

import contextlib
import faulthandler
import os
import re
import signal
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from vswitchctl.runtime.time_scale import scaled

MAX_LOG_LINES = 40
MAX_WARNING_LINES = 8
DUMP_TIMEOUT = scaled(3.0)
POLL_INTERVAL = scaled(0.1)

Section = tuple[str, str]
"""The title and the text of one part of a report."""

DAEMON_COMMAND = re.compile(rb"vswitchctl(\.cli\.main)?\0run\0")
MAIN_FRAME = " in <module>\n"
"""The stack of the main thread comes last. What arrives before this frame may be a mere line of the log."""

OVS_WARNING = re.compile(r"^.*\|(?:WARN|ERR|EMER)\|.*", re.M)


def failure_sections() -> list[Section]:
    """Return the sections that belong in the report of a failure."""
    processes = list(_test_processes())
    sections = [*_logs(processes), *_daemon_stacks(processes), *_libvirt_state(processes)]
    if threading.active_count() > 1:
        sections.append(("Thread stacks of pytest", _own_stacks()))
    return sections


def add_failure_notes(error: BaseException) -> None:
    """Add the logs and stacks to an exception. Call this before you stop the daemons after a failure."""
    for title, text in failure_sections():
        error.add_note(f"----- {title}\n{text}")


@contextlib.contextmanager
def noted_on_failure() -> Iterator[None]:
    """Call `add_failure_notes` for an exception that leaves the block."""
    try:
        yield
    except Exception as error:
        add_failure_notes(error)
        raise


def _test_processes() -> Iterator[Path]:
    """Yield the /proc directory of each process of this test run.

    Only scripts/isolated gives the run its own PID namespace. Without that namespace, a daemon in /proc
    may be the user's own daemon. The tests must not send a signal to such a daemon.
    """
    with contextlib.suppress(OSError):
        if b"isolated\0--inside\0" in Path("/proc/1/cmdline").read_bytes():
            yield from (entry for entry in Path("/proc").iterdir() if entry.name.isdigit())


def _host_name(process: Path) -> str:
    """Return the name of a process's host, from the process's environment or from its /etc/hostname."""
    if variable := re.search(rb"(?:^|\0)VSWITCHCTL_HOST=([^\0]+)", (process / "environ").read_bytes()):
        return variable[1].decode()
    file = process / "root/etc/hostname"
    return file.read_text().strip() if file.exists() else "this host"


def _open_logs(process: Path) -> Iterator[Path]:
    """Yield the logs that a process has open, with the paths that the process itself uses."""
    for descriptor in (process / "fd").iterdir():
        with contextlib.suppress(OSError):  # The process has closed the file meanwhile.
            path = descriptor.readlink()
            if path.suffix == ".log" and path.is_absolute():
                yield path
                # A crashed daemon no longer has its log open. Its database logs to the same directory.
                yield path.with_name("daemon.log")


def _logs(processes: list[Path]) -> Iterator[Section]:
    """Yield the end of each daemon's log, and the last warnings of each Open vSwitch program."""
    seen_files = set()
    for process in processes:
        with contextlib.suppress(OSError):  # The process has ended meanwhile.
            for path in _open_logs(process):
                file = process / "root" / path.relative_to("/")
                if not file.is_file() or (identity := file.stat()[1:3]) in seen_files:
                    continue
                seen_files.add(identity)
                text = file.read_text(errors="replace")
                if path.name in ("daemon.log", "libvirtd.log"):
                    title, lines = "End of", text.splitlines()[-MAX_LOG_LINES:]
                else:
                    title, lines = "Last warnings in", OVS_WARNING.findall(text)[-MAX_WARNING_LINES:]
                if lines:
                    yield f"{title} {path} on {_host_name(process)}", "\n".join(lines)


def _libvirt_state(processes: list[Path]) -> Iterator[Section]:
    """Yield what each thread of libvirtd and QEMU waits for, which tells why a virsh command hangs."""
    lines = []
    for process in processes:
        with contextlib.suppress(OSError):  # The process has ended meanwhile.
            name = (process / "comm").read_text().strip()
            if name.startswith(("libvirtd", "qemu-system")):
                waits = Counter((thread / "wchan").read_text() for thread in (process / "task").iterdir())
                lines.append(f"{name} (process {process.name}) on {_host_name(process)}: {dict(waits)}")
    if lines:
        yield "Kernel functions in which the threads of libvirtd and QEMU wait", "\n".join(lines)


def _daemon_stacks(processes: list[Path]) -> Iterator[Section]:
    for process in processes:
        with contextlib.suppress(OSError):  # The process has ended meanwhile.
            is_daemon = DAEMON_COMMAND.search((process / "cmdline").read_bytes())
            if (
                is_daemon
                and (process / "fd/2").is_file()
                and catches_dump_signal((process / "status").read_text())
            ):
                title = f"Thread stacks of the daemon on {_host_name(process)} (process {process.name})"
                yield title, _dump_stacks(process)


def catches_dump_signal(status: str) -> bool:
    """Check in the text of /proc/PID/status that a process handles SIGUSR1, which would otherwise end it."""
    caught = re.search(r"^SigCgt:\s*(\w+)", status, re.M)
    # Bit 0 of the mask stands for signal 1: proc_pid_status(5).
    return caught is not None and bool(int(caught[1], 16) >> (signal.SIGUSR1 - 1) & 1)


def _dump_stacks(process: Path) -> str:
    """Make a daemon write its thread stacks to its log, and return them."""
    with (process / "fd/2").open(errors="replace") as log:
        log.seek(0, os.SEEK_END)
        os.kill(int(process.name), signal.SIGUSR1)
        stacks = ""
        deadline = time.monotonic() + DUMP_TIMEOUT
        while time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL)
            addition = log.read()
            if MAIN_FRAME in stacks and not addition:
                break
            stacks += addition
    return stacks or "The daemon wrote no stacks. It may be stopped, or blocked in the kernel."


def _own_stacks() -> str:
    with tempfile.TemporaryFile("w+") as file:
        faulthandler.dump_traceback(file, all_threads=True)
        file.seek(0)
        return file.read()
