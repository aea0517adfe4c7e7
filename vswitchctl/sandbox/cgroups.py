"""Let Mininet's `CPULimitedHost` start without cgroups. `scripts/cgset` has the programs that it calls.

As a program, this module warns of a limit on the standard error of the process whose ID is its argument,
because Mininet discards the output of `cgset`.
"""

import os
import sys
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import mount, pidfd_getfd, pidfd_open

CGROUP_PROGRAMS: Final = ("cgclassify", "cgcreate", "cgdelete", "cgget", "cgset")

_ROOT: Final = Path("/sys/fs/cgroup")
_WARNING: Final = (
    b"\nwarning: the hosts run without their CPU limits, because cgroups need root on the server; "
    b"do not use this lab to measure the effect of such a limit\n"
)


def mount_stand_ins() -> None:
    """Mininet 2.3.0 looks for these two names of sources in /proc/mounts (mininet.util.mountCgroups)."""
    if _ROOT.is_dir():
        mount("cgroup", str(_ROOT), "tmpfs", "mode=755")
        (_ROOT / "cpuset").mkdir()
        mount("cpuset", str(_ROOT / "cpuset"), "tmpfs", "mode=755")


if __name__ == "__main__":
    caller = pidfd_open(int(sys.argv[1]))
    os.write(pidfd_getfd(caller, sys.stderr.fileno()), _WARNING)
