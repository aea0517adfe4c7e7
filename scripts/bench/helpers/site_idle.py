"""Measure the CPU time of idle sites in the same minute, in milliseconds for each second and host."""

import os
import time
from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from scripts.bench.helpers.usage import cpu_seconds, with_descendants

SETTLE_SECONDS = 40.0
"""A new site announces its gateways and runs its first status check within this time."""

MEASURED_SECONDS = 60.0
"""A whole minute includes each periodic task in its true proportion."""

_CHILDREN_TICKS = slice(13, 15)
"""The fields cutime and cstime of proc_pid_stat(5), counted from the field after the program's name."""


class Processes(NamedTuple):
    """All processes of a site descend from `roots`. `daemons` is in the order of the hosts."""

    roots: Collection[int]
    daemons: list[int]


def measure_idle(hosts: int, sites: Mapping[str, Processes]) -> dict[str, float]:
    """Return figures for each whole site, its switches and its daemons. They begin with the site's key."""
    before = {prefix: _microseconds_by_program(site) for prefix, site in sites.items()}
    start = time.monotonic()
    time.sleep(MEASURED_SECONDS)
    scale = 0.001 / (time.monotonic() - start) / hosts
    figures: dict[str, float] = {}
    for prefix, site in sites.items():
        used = _microseconds_by_program(site) - before[prefix]
        programs = ", ".join(f"{name} {spent * scale:.1f}" for name, spent in used.most_common(6))
        print(
            f"{prefix}idle: {used.total() * scale:.1f} ms for each second and host ({programs})", flush=True
        )
        parts = {"site": used.total(), "switch": used["ovs-vswitchd"], "daemon": used["daemon"]}
        figures |= {f"{prefix}idle_{part}_ms_per_s": spent * scale for part, spent in parts.items()}
    return figures


def _microseconds_by_program(site: Processes) -> Counter[str]:
    """Return the time of the site's processes. That of a finished command counts for its parent."""
    spent = Counter[str]()
    for pid in with_descendants(site.roots):
        process = Path(f"/proc/{pid}")
        with suppress(OSError):  # The process has ended.
            name = "daemon" if pid in site.daemons else (process / "comm").read_text().strip()
            fields = (process / "stat").read_text().rpartition(")")[2].split()
            children = sum(map(int, fields[_CHILDREN_TICKS])) / os.sysconf("SC_CLK_TCK")
            spent[name] += round(1e6 * (cpu_seconds(pid) + children))
    return spent
