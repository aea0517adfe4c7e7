"""Reads the CPU time and the memory of processes."""

import contextlib
import ctypes
import os
import time
from collections.abc import Collection
from pathlib import Path

_LIBC = ctypes.CDLL(None)


def cpu_seconds(*pids: int) -> float:
    """Return the total CPU time of these processes, including ended threads. See clock_getcpuclockid(3).

    A process that has ended counts as zero.
    """
    spent = 0.0
    clock = ctypes.c_int()
    for pid in pids:
        if _LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)) == 0:
            with contextlib.suppress(OSError):
                spent += time.clock_gettime(clock.value)
    return spent


def kernel_seconds(pid: int) -> float:
    """Return the CPU time of a process in the kernel, to 10 ms. See stime in proc_pid_stat(5)."""
    stat = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return int(stat[12]) / os.sysconf("SC_CLK_TCK")


def resident_kb(pid: int, what: str = "VmRSS") -> int:
    """Return the resident memory of a process, or its peak for 'VmHWM'. See proc_pid_status(5)."""
    status = Path(f"/proc/{pid}/status").read_text()
    return next(int(line.split()[1]) for line in status.splitlines() if line.startswith(f"{what}:"))


def processes_beside(pid: int, names: Collection[str]) -> list[int]:
    """Return the processes with these names that share a PID namespace, and so a lab host, with `pid`."""
    inside = Path(f"/proc/{pid}/ns/pid").readlink()
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (process / "ns/pid").readlink() == inside and (process / "comm").read_text().strip() in names:
                found.append(int(process.name))
    return found


def parents() -> dict[int, int]:
    """Return the parent of each process. See ppid in proc_pid_stat(5)."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found[int(process.name)] = int((process / "stat").read_text().rpartition(")")[2].split()[1])
    return found


def started_processes() -> set[int]:
    """Return the children of this process, and the daemons that have left it for the namespace's init."""
    own = os.getpid()
    return {pid for pid, parent in parents().items() if parent in (1, own) and pid != own}


def with_descendants(roots: Collection[int]) -> set[int]:
    parent_of = parents()
    family: set[int] = set()
    generation = set(roots)
    while generation:
        family |= generation
        generation = {pid for pid, parent in parent_of.items() if parent in generation}
    return family
