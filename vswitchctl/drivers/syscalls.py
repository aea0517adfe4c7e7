"""Wraps the system calls that Python, or some builds of it, lack. Each function raises OSError."""

import ctypes
import os
import signal
from typing import Final

# These flags are from linux/mount.h.
MS_BIND = 1 << 12
MS_REC = 1 << 14
MS_PRIVATE = 1 << 18
MS_SLAVE = 1 << 19
MS_SHARED = 1 << 20

MNT_DETACH = 2
"""This flag requests a lazy unmount, as described in umount2(2)."""

HOST_NAMESPACES: Final = (
    os.CLONE_NEWNS | os.CLONE_NEWUTS | os.CLONE_NEWIPC | os.CLONE_NEWPID | os.CLONE_NEWNET
)
"""The clone(2) flags that create the Linux namespaces of a simulated host."""

# The numbers on all architectures but Alpha and MIPS (include/uapi/asm-generic/unistd.h). glibc has functions
# for these calls only since version 2.36.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_OPEN_TREE = 428
_SYS_PIDFD_OPEN = 434
_SYS_PIDFD_GETFD = 438

_AT_FDCWD = -100  # From linux/fcntl.h.
_OPEN_TREE_CLONE = 1  # From linux/mount.h.

_NO_FLAGS = 0
_NO_SIGINFO = 0

LIBC: Final = ctypes.CDLL(None, use_errno=True)


def check_result(result: int, call: str) -> int:
    """Return the result of a function of the C library, or raise its errno as an OSError."""
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}")
    return result


def mount(source: str, target: str, kind: str = "none", options: str = "", *, flags: int = 0) -> None:
    """Mount a file system, create a bind mount or change an existing mount, depending on `flags`."""
    result = LIBC.mount(os.fsencode(source), os.fsencode(target), kind.encode(), flags, options.encode())
    check_result(result, f"mount {target}")


def unmount(target: str, *, flags: int = 0) -> None:
    check_result(LIBC.umount2(os.fsencode(target), flags), f"umount {target}")


def open_without_mounts(directory: str) -> int:
    """Return a descriptor of a directory in which no mount hides a file.

    The descriptor holds a private bind mount that is not recursive, and ends with it (see open_tree(2)).
    """
    result = LIBC.syscall(
        ctypes.c_long(_SYS_OPEN_TREE),
        ctypes.c_long(_AT_FDCWD),
        os.fsencode(directory),
        ctypes.c_long(_OPEN_TREE_CLONE | os.O_CLOEXEC),
    )
    return check_result(result, f"open_tree {directory}")


def pidfd_open(pid: int) -> int:
    """Return a file descriptor that refers to a process. Raise ProcessLookupError if there is none.

    Python lacks both pidfd functions if it was built with old kernel headers, as conda-forge's Python is.
    """
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _syscall("pidfd_open", _SYS_PIDFD_OPEN, pid, _NO_FLAGS)


def pidfd_getfd(process: int, descriptor: int) -> int:
    """Return a copy of a descriptor of the process with the pidfd `process`."""
    return _syscall("pidfd_getfd", _SYS_PIDFD_GETFD, process, descriptor, _NO_FLAGS)


def pidfd_send_signal(descriptor: int, signal_number: int) -> None:
    """Send a signal to the process of a pidfd. Raise ProcessLookupError if the process has ended."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, signal_number)
    else:
        _syscall(
            "pidfd_send_signal", _SYS_PIDFD_SEND_SIGNAL, descriptor, signal_number, _NO_SIGINFO, _NO_FLAGS
        )


def _syscall(name: str, number: int, *arguments: int) -> int:
    return check_result(LIBC.syscall(ctypes.c_long(number), *map(ctypes.c_long, arguments)), name)
