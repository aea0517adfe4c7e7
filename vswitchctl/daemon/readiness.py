"""Tell `vswitchctl up` or systemd that the daemon is ready."""

import os
import socket
from contextlib import suppress
from typing import Final

READY_FD = "VSWITCHCTL_READY_FD"
"""The environment variable that holds the file descriptor of a pipe to `vswitchctl up`.

The daemon writes one line to the pipe when the daemon is ready.
"""

NOTIFY_SOCKET_VARIABLE: Final = "NOTIFY_SOCKET"
"""The environment variable in which systemd passes its notification socket. See sd_notify(3).

systemd sets the variable for a service with Type=notify.
"""


def started_by_up() -> bool:
    """Return whether the command `vswitchctl up` started this daemon.

    This function reads an environment variable that `report_ready` deletes, so call this function first.
    """
    return READY_FD in os.environ


def started_by_systemd() -> bool:
    return NOTIFY_SOCKET_VARIABLE in os.environ


def report_ready() -> None:
    """Notify `vswitchctl up` or systemd that the daemon is ready, if either started the daemon."""
    notify_systemd("READY=1")
    descriptor = os.environ.pop(READY_FD, None)
    if descriptor is not None:
        os.write(int(descriptor), b"ready\n")
        os.close(int(descriptor))


def notify_systemd(state: str) -> None:
    """Send a state such as READY=1 to systemd if systemd started this process. See sd_notify(3)."""
    address = os.environ.get(NOTIFY_SOCKET_VARIABLE, "")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender, suppress(OSError):
        # A leading '@' stands for the NUL byte of an abstract socket address. See "Notes" in sd_notify(3).
        sender.connect(f"\0{address[1:]}" if address.startswith("@") else address)
        sender.sendall(state.encode())
