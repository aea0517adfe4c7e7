"""Process 1 (init) of a machine of a lab: `python -m vswitchctl.lab.boot DIRECTORY`.

It makes the machine's namespaces, and is process 1 in them: when it is killed, everything there stops at once
and the kernel takes apart what there was, as after a power cut. Only DIRECTORY stays, the machine's disk.
Until then it does nothing but reap. It imports as little as it can, for there is one for each machine.
"""

from __future__ import annotations

import fcntl
import os
import signal
import socket
import sys
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import HOST_NAMESPACES, MS_PRIVATE, MS_REC, mount, unshare

LOCK: Final = "running"
"""The lock file in DIRECTORY, held by process 1: F_GETLK (fcntl(2)) gives the holder's process id, and a lock
ends with its process, whatever ends that."""

COPIED: Final = ("etc", "var")
"""Directories that start as this machine's, and in which every change is the lab machine's own."""

OWN: Final = ("var/lib/vswitchctl", "etc/vswitchctl")
"""Directories that start empty: this machine's own topologies, keys and settings are none of the lab's."""


def main() -> None:
    directory = Path(sys.argv[1])
    unshare(HOST_NAMESPACES)
    if os.fork():
        os._exit(0)
    _lock(directory / LOCK)
    try:
        _set_up(directory)
    except OSError as error:
        print(error.strerror or error, file=sys.stderr)
        sys.exit(1)
    null = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        os.dup2(null, stream)  # the process that started us reads to the end of these
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # so the kernel reaps them: sigaction(2)
    while True:
        signal.pause()


def _lock(path: Path) -> None:
    """Ends the process where the lab is taken down at this very moment, or the machine runs already."""
    try:
        file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.path.samestat(os.fstat(file), path.stat()):
            return
    except (FileNotFoundError, BlockingIOError):
        pass
    sys.exit("cannot start the lab host: either it is already running, or the lab has just been deleted")


def _set_up(directory: Path) -> None:
    mount("none", "/", flags=MS_REC | MS_PRIVATE)  # Later mounts stay in this mount namespace.
    for name in OWN:
        own = directory / name
        own.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Documentation/filesystems/overlayfs.rst, "whiteouts"
        os.setxattr(own, "trusted.overlay.opaque", b"y")
    for name in COPIED:
        upper, work = directory / name, directory / f".{name}"
        mount("overlay", f"/{name}", "overlay", f"lowerdir=/{name},upperdir={upper},workdir={work}")
    mount("proc", "/proc", "proc")
    mount("sysfs", "/sys", "sysfs")  # it shows the devices of the namespace that mounts it
    mount("tmpfs", "/run", "tmpfs", "mode=755")
    Path("/run/netns").mkdir()
    # Where ovs-vsctl(8) and its kin look; a private Open vSwitch is in the run directory of its daemon.
    Path("/run/openvswitch").symlink_to("vswitchctl/ovs")
    socket.sethostname(directory.name)


if __name__ == "__main__":
    main()
