"""Find daemons by pidfile and end them, without mistaking another process with the same pid for one."""

from __future__ import annotations

import os
import select
import signal
from pathlib import Path
from typing import Final

from vswitchctl.time_scale import scaled

TERM_SECONDS: Final = scaled(10.0)
"""Time between SIGTERM and SIGKILL."""

KILL_SECONDS: Final = scaled(10.0)
"""Timeout for a process to end after SIGKILL."""


def read_pid(pidfile: Path, program: str, root: Path = Path("/")) -> int | None:
    """The live process that the pidfile names, or None.

    A stale pid may have been reused, so the command line must be that of `program` with this pidfile
    ('--pidfile=PIDFILE', or --pid-file=); for a Python program its script or module ('-m PROGRAM...').
    root: the root directory of a host in namespaces, which has the pidfile, and a /proc with the pid.
    """
    try:
        pid = int((root / pidfile.relative_to("/")).read_text())
        arguments = (root / "proc" / str(pid) / "cmdline").read_bytes().split(b"\0")
    except (FileNotFoundError, ProcessLookupError, ValueError):
        return None
    return pid if _shows([os.fsdecode(argument) for argument in arguments], program, pidfile) else None


def find_pids(pidfile: Path, program: str) -> list[int]:
    """Return all processes of `program` that were started with this pidfile. The file is not read."""
    pids = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            arguments = (entry / "cmdline").read_bytes().split(b"\0")
        except (FileNotFoundError, ProcessLookupError):
            continue
        if _shows([os.fsdecode(argument) for argument in arguments], program, pidfile):
            pids.append(int(entry.name))
    return pids


def _shows(arguments: list[str], program: str, pidfile: Path) -> bool:
    name = Path(arguments[0]).name
    if name == program:
        return bool({f"--pidfile={pidfile}", f"--pid-file={pidfile}"} & set(arguments))
    script = arguments[1:3]
    return name.startswith("python") and any(
        Path(text).name == program or text.partition(".")[0] == program for text in script
    )


def wait_exit(pid: int, seconds: float) -> bool:
    """Wait until the process has ended; False if it still runs after `seconds`."""
    try:
        handle = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        poll = select.poll()
        poll.register(handle, select.POLLIN)
        return bool(poll.poll(seconds * 1000))
    finally:
        os.close(handle)


def end_process(pid: int, seconds: float = TERM_SECONDS) -> bool:
    """Send SIGTERM, and SIGKILL after `seconds`; returns once it has ended, False if it still runs."""
    try:
        handle = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        poll = select.poll()
        poll.register(handle, select.POLLIN)
        for number, patience in ((signal.SIGTERM, seconds), (signal.SIGKILL, KILL_SECONDS)):
            signal.pidfd_send_signal(handle, number)
            if poll.poll(patience * 1000):
                return True
    except ProcessLookupError:
        return True
    finally:
        os.close(handle)
    return False
