"""A clock that cannot be set, and that all processes of a host share until its next boot."""

import time
from pathlib import Path


def boot_id() -> str:
    """Return the ID of this boot (random(4)). Readings of the clock from two boots cannot be compared."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def since_boot() -> float:
    """Return the seconds since the boot, including the time for which the host was suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)
