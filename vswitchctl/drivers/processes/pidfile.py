"""Find and stop daemons by their pidfiles, and ignore an unrelated process that has reused a PID."""

import os
import select
import signal
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import pidfd_open, pidfd_send_signal
from vswitchctl.runtime.time_scale import scaled

SIGTERM_TIMEOUT: Final = scaled(10.0)
"""A process gets this many seconds to exit after SIGTERM, before it receives SIGKILL."""

SIGKILL_TIMEOUT: Final = scaled(10.0)
"""A process gets this many seconds to exit after SIGKILL."""


def read_pid(pidfile: Path, program: str, root: Path = Path("/")) -> int | None:
    """Return the PID from a pidfile, or None if the program is no longer running.

    PIDs can be reused, so this function also checks the process's command line.
    """
    try:
        pid = int(_read(f"{root}/{pidfile}"))
        arguments = os.fsdecode(_read(f"{root}/proc/{pid}/cmdline")).split("\0")
    except FileNotFoundError, ProcessLookupError, ValueError:
        return None
    return pid if _matches_command_line(arguments, program, pidfile) else None


def _read(path: str) -> bytes:
    """Read a file without `pathlib`, which is slow for a host that checks a dnsmasq for each network."""
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123
        return file.readall()


def find_pids(pidfile: Path, program: str) -> list[int]:
    """Search /proc for the PIDs of all processes of `program` that were started with this pidfile."""
    pids = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            arguments = (entry / "cmdline").read_bytes().split(b"\0")
        except FileNotFoundError, ProcessLookupError:
            continue
        if _matches_command_line([os.fsdecode(argument) for argument in arguments], program, pidfile):
            pids.append(int(entry.name))
    return pids


def _matches_command_line(arguments: list[str], program: str, pidfile: Path) -> bool:
    name = arguments[0].rpartition("/")[2]
    if name == program:
        return f"--pidfile={pidfile}" in arguments or f"--pid-file={pidfile}" in arguments
    # A Python script or module is the first argument, or the second one after an option such as -m.
    script = arguments[1:3]
    return name.startswith("python") and any(
        Path(text).name == program or text.partition(".")[0] == program for text in script
    )


def wait_exit(pid: int, seconds: float) -> bool:
    """Wait until the process has exited. Return False if it is still running after `seconds`."""
    try:
        handle = pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        poll = select.poll()
        poll.register(handle, select.POLLIN)
        return bool(poll.poll(seconds * 1000))
    finally:
        os.close(handle)


def end_process(pid: int, seconds: float = SIGTERM_TIMEOUT) -> bool:
    """Stop a process with SIGTERM, and with SIGKILL after `seconds`. Return whether it has exited."""
    try:
        handle = pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        poll = select.poll()
        poll.register(handle, select.POLLIN)
        for signal_number, timeout in ((signal.SIGTERM, seconds), (signal.SIGKILL, SIGKILL_TIMEOUT)):
            pidfd_send_signal(handle, signal_number)
            if poll.poll(timeout * 1000):
                return True
    except ProcessLookupError:
        return True
    finally:
        os.close(handle)
    return False
