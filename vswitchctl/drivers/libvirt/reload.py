"""Make libvirt look for new hooks, as `systemctl reload libvirtd` does."""

import fcntl
import os
import signal
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

_DRIVER_LOCK: Final = Path("/run/libvirt/qemu/driver.pid")
"""libvirtd or virtqemud locks this file while it runs (qemuStateInitialize in src/qemu/qemu_driver.c)."""

_FLOCK: Final = struct.Struct("hhqqi")
"""This is the layout of struct flock in fcntl(2): type, whence, start, length and PID."""


def reload_libvirt() -> None:
    """Signal the daemon of the QEMU driver, if it runs. Raises OSError.

    libvirt remembers which hooks exist until SIGHUP (virHookCall in src/util/virhook.c). The file's text may
    name a process that has ended, so the kernel is asked for the holder of the lock.
    """
    with suppress(FileNotFoundError, ProcessLookupError), _DRIVER_LOCK.open("rb") as file:
        query = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
        kind, *_, holder = _FLOCK.unpack(fcntl.fcntl(file, fcntl.F_GETLK, query))
        if kind != fcntl.F_UNLCK and holder > 0:
            os.kill(holder, signal.SIGHUP)
