"""Refuse a second daemon on the same host."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager

from vswitchctl.errors import Conflict


@contextmanager
def single_instance() -> Iterator[None]:
    """Hold a lock that prevents a second daemon from running in this network namespace.

    Two daemons would undo each other's changes. The lock is an abstract socket (unix(7)), so it is released
    when the process exits.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as lock_socket:
        try:
            lock_socket.bind("\0vswitchctl")
        except OSError as error:
            raise Conflict(
                "a vswitchctl daemon is already running in this network namespace",
                "stop the running daemon first: vswitchctl down",
            ) from error
        yield
