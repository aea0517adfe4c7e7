"""Measure the processor time that an idle site uses, in milliseconds for each second and host.

The site must be alone in the benchmark's PID namespace, because all processes there are counted.
"""

import os
import time
from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from scripts.bench.helpers.usage import cpu_seconds

SETTLE_SECONDS = 40.0
"""A new site announces its gateways and runs its first status check within this time."""

MEASURED_SECONDS = 60.0
"""A whole minute includes each periodic task in its true proportion."""

_CHILDREN_TICKS = slice(13, 15)
"""The fields cutime and cstime of proc_pid_stat(5), counted from the field after the program's name."""


def measure_idle(hosts: int, daemons: Collection[int] = (), prefix: str = "") -> dict[str, float]:
    """Wait and measure. Return figures for the whole site, for ovs-vswitchd and for the given daemons."""
    time.sleep(SETTLE_SECONDS)
    before = _microseconds_by_program(daemons)
    start = time.monotonic()
    time.sleep(MEASURED_SECONDS)
    used = _microseconds_by_program(daemons) - before
    scale = 0.001 / (time.monotonic() - start) / hosts
    programs = ", ".join(f"{name} {spent * scale:.1f}" for name, spent in used.most_common(6))
    print(f"{prefix}idle: {used.total() * scale:.1f} ms for each second and host ({programs})", flush=True)
    parts = {"site": used.total(), "switch": used["ovs-vswitchd"]}
    if daemons:
        parts["daemon"] = used["daemon"]
    return {f"{prefix}idle_{part}_ms_per_s": spent * scale for part, spent in parts.items()}


def _microseconds_by_program(daemons: Collection[int]) -> Counter[str]:
    """Return the time of all other processes. That of a finished command counts for its parent."""
    spent = Counter[str]()
    for process in Path("/proc").glob("[0-9]*"):
        pid = int(process.name)
        with suppress(OSError):  # The process has ended.
            name = "daemon" if pid in daemons else (process / "comm").read_text().strip()
            fields = (process / "stat").read_text().rpartition(")")[2].split()
            children = sum(map(int, fields[_CHILDREN_TICKS])) / os.sysconf("SC_CLK_TCK")
            if pid != os.getpid():
                spent[name] += round(1e6 * (cpu_seconds(pid) + children))
    return spent
