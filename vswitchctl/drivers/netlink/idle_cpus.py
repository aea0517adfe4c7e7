"""Wait for idle CPUs before a netlink request that interrupts a device's traffic.

While Linux attaches a qdisc, it drops the device's outgoing packets and waits for an RCU grace period
(qdisc_graft in net/sched/sch_api.c). The wait takes about 0.2 ms on idle CPUs. It can take several
milliseconds if the kernel's RCU thread or the requesting thread must queue for a CPU.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Final

LOAD_FILE: Final = Path("/proc/loadavg")
POLL_INTERVAL: Final = 0.002


def wait_for_idle_cpus(deadline: float) -> None:
    """Wait until at least half of the CPUs are idle, but not beyond the monotonic time `deadline`."""
    max_runnable = max(1, (os.cpu_count() or 1) // 2)
    while time.monotonic() < deadline:
        # Sleeping first lets the threads run that are queued behind this thread.
        time.sleep(POLL_INTERVAL)
        if _count_runnable_threads() <= max_runnable:
            return


def _count_runnable_threads() -> int:
    """Return the number of runnable threads on the host, including the caller, or 0 if it is unknown."""
    try:
        # The fourth field has the form RUNNABLE/TOTAL (proc_loadavg(5)).
        return int(LOAD_FILE.read_text().split()[3].partition("/")[0])
    except OSError:
        return 0
