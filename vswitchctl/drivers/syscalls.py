"""Wraps the system calls for namespaces and mounts that Python 3.11 lacks. Each function raises OSError."""

from __future__ import annotations

import ctypes
import os
from typing import Final

# These flags are from linux/sched.h and linux/mount.h.
CLONE_NEWNS, CLONE_NEWUTS, CLONE_NEWIPC = 0x00020000, 0x04000000, 0x08000000
CLONE_NEWPID, CLONE_NEWNET = 0x20000000, 0x40000000
MS_BIND, MS_REC, MS_PRIVATE, MS_SHARED = 1 << 12, 1 << 14, 1 << 18, 1 << 20

HOST_NAMESPACES: Final = CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWPID | CLONE_NEWNET
"""The clone(2) flags that create the Linux namespaces of a simulated host."""

LIBC: Final = ctypes.CDLL(None, use_errno=True)


def check_result(result: int, call: str) -> int:
    """Return the result of a function of the C library, or raise its errno as an OSError."""
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}")
    return result


def setns(descriptor: int, kinds: int = CLONE_NEWNET) -> None:
    """Move the calling thread into the namespaces of a namespace file or pidfd.

    Only a single-threaded process can enter a mount namespace. A PID namespace applies only to child
    processes.
    """
    check_result(LIBC.setns(descriptor, kinds), "setns")


def unshare(kinds: int = CLONE_NEWNET) -> None:
    """Move the calling thread into new namespaces. A new PID namespace applies only to children."""
    check_result(LIBC.unshare(kinds), "unshare")


def mount(source: str, target: str, kind: str = "none", options: str = "", *, flags: int = 0) -> None:
    """Mount a file system, create a bind mount or change an existing mount, depending on `flags`."""
    result = LIBC.mount(source.encode(), target.encode(), kind.encode(), flags, options.encode())
    check_result(result, f"mount {target}")
