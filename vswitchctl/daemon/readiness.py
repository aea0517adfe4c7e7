"""Tell `vswitchctl up` or systemd that the daemon is ready."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from typing import Final

READY_FD = "VSWITCHCTL_READY_FD"
"""Environment variable with a file descriptor, to which the daemon writes one line once it is ready."""

NOTIFY: Final = "NOTIFY_SOCKET"
"""Environment variable of a service of Type=notify: sd_notify(3)."""


def started_by_up() -> bool:
    """In the daemon, until it is ready: whether `up` started it, and so also a supervisor."""
    return READY_FD in os.environ


def say_ready() -> None:
    """In the daemon: notify `up` or systemd that it is ready, if that started it."""
    notify_systemd("READY=1")
    descriptor = os.environ.pop(READY_FD, None)
    if descriptor is not None:
        os.write(int(descriptor), b"ready\n")
        os.close(int(descriptor))


def notify_systemd(state: str) -> None:
    """Report a state such as READY=1 to systemd, if it started this process: sd_notify(3)."""
    address = os.environ.get(NOTIFY, "")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender, suppress(OSError):
        # '@' stands for the NUL byte of an abstract socket: sd_notify(3), "Notes".
        sender.connect(f"\0{address[1:]}" if address.startswith("@") else address)
        sender.sendall(state.encode())
