"""Run the init process (PID 1) of a lab host: `python -m vswitchctl.lab.boot DIRECTORY NUMBER`.

The process creates the lab host's namespaces, and then only reaps child processes. Killing the init process
acts like a power failure: all processes stop at once, and the kernel destroys the namespaces. Only DIRECTORY
remains, which serves as the lab host's disk.

This module imports as little as possible, because every lab host runs its own init process.
"""

import fcntl
import os
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import HOST_NAMESPACES, MS_PRIVATE, MS_REC, mount

LOCK_FILE: Final = "running"
"""The init process holds a lock on this file in the lab host's directory.

F_GETLK returns the PID of the lock holder (see fcntl(2)). The kernel releases the lock when the process exits
for any reason.
"""

OVERLAY_DIRECTORIES: Final = ("etc", "var")
"""Each lab host gets a private copy-on-write view of these directories of the real host."""

EMPTY_DIRECTORIES: Final = ("var/lib/vswitchctl", "etc/vswitchctl")
"""These directories start empty, so a lab cannot see the real host's topologies, keys and settings."""

LAST_PID: Final = Path("/proc/sys/kernel/ns_last_pid")
_PID_STEP: Final = 2500
_PID_LIMIT: Final = 32000
"""This is just below the default of `pid_max` (see proc(5))."""


def main() -> None:
    directory = Path(sys.argv[1])
    os.unshare(HOST_NAMESPACES)
    # Only a child enters the new PID namespace and becomes its PID 1. The parent is no longer needed.
    if os.fork():
        os._exit(0)
    _lock(directory / LOCK_FILE)
    try:
        _set_up(directory)
    except OSError as error:
        print(error.strerror or error, file=sys.stderr)
        sys.exit(1)
    _separate_pids(int(sys.argv[2]))
    null = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        # Redirect the standard streams to /dev/null, because the caller waits for them to close.
        os.dup2(null, stream)
    # Ignoring SIGCHLD makes the kernel reap the child processes (see sigaction(2)).
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        signal.pause()


def _lock(path: Path) -> None:
    """Lock the file `path`, or exit if the lab host is already running or is being deleted."""
    try:
        file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.path.samestat(os.fstat(file), path.stat()):
            return
    except FileNotFoundError, BlockingIOError:
        pass
    sys.exit("cannot start the lab host: either it is already running, or the lab has just been deleted")


def _set_up(directory: Path) -> None:
    mount("none", "/", flags=MS_REC | MS_PRIVATE)  # Hide the lab host's mounts from the real host.
    for name in EMPTY_DIRECTORIES:
        empty_directory = directory / name
        empty_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Mark the overlayfs directory as opaque, so that it hides the real host's files.
        # See "whiteouts" in the kernel's Documentation/filesystems/overlayfs.rst.
        os.setxattr(empty_directory, "trusted.overlay.opaque", b"y")
    for name in OVERLAY_DIRECTORIES:
        upper = directory / name
        work = directory / f".{name}"
        mount("overlay", f"/{name}", "overlay", f"lowerdir=/{name},upperdir={upper},workdir={work}")
    mount("proc", "/proc", "proc")
    mount("sysfs", "/sys", "sysfs")  # Make /sys show the lab host's own network devices.
    mount("tmpfs", "/run", "tmpfs", "mode=755")
    Path("/run/netns").mkdir()
    # Create a symlink, so that tools such as ovs-vsctl(8) find the Open vSwitch sockets.
    Path("/run/openvswitch").symlink_to("vswitchctl/ovs")
    socket.sethostname(directory.name)


def _separate_pids(number: int) -> None:
    """Let each host count its process IDs from another value, as pid_namespaces(7) describes.

    ping uses its process ID as the ICMP identifier, which NAT on the userspace datapath cannot translate.
    Hosts that counted in step would therefore often drop each other's pings.
    """
    with suppress(OSError):  # Some kernels lack the file, and a container may not write it.
        LAST_PID.write_text(str(1 + number * _PID_STEP % _PID_LIMIT))


if __name__ == "__main__":
    main()
