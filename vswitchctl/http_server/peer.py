"""The identity of a connection's client, which the server adds to each request's ASGI scope."""

from collections.abc import Callable
from dataclasses import dataclass


def _do_nothing() -> None:
    """Do nothing. This is the default `abort` callback of a `Peer` that has no connection."""


@dataclass(frozen=True, eq=False)
class Peer:
    """The client of an API connection.

    - `uid` is the user ID of an authorized process on the Unix socket.
    - `address` is the IP address of a TCP client.
    - `host` is the host name in the client certificate of a remote daemon.
    - `abort` closes the connection immediately. Call it only from the thread that serves the connection.
    """

    uid: int | None = None
    address: str = ""
    abort: Callable[[], None] = _do_nothing
    host: str = ""

    def __str__(self) -> str:
        return self.address or "unix"
