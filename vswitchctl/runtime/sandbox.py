"""Find out whether this process runs in `vswitchctl sandbox`, and open its ports for the user outside."""

import atexit
import fcntl
import os
import socket
from pathlib import Path
from typing import Final

from vswitchctl.errors import UserError

DIRECTORY: Final = Path("/run/vswitchctl-sandbox")
"""This directory exists only inside a sandbox."""

START_LOCK: Final = DIRECTORY / "lock"
"""The process that starts the switch and the daemon holds this lock, so that commands can wait for it."""

STARTED: Final = DIRECTORY / "started"
START_ERRORS: Final = DIRECTORY / "errors"

STARTER_VARIABLE: Final = "SANDBOX_STARTER"
"""This variable marks the processes of the start itself, which must not wait for it."""

INNER_ADDRESS: Final = "\0vswitchctl-sandbox"
"""The init process publishes ports for the clients of this abstract socket in the sandbox's network."""

SESSION_PREFIX: Final = "vswitchctl-sandbox"
"""The abstract sockets at which sessions join, in the host's network, have names that begin like this."""

MAX_MESSAGE_BYTES: Final = 4096

DISPLAY_PREFIX: Final = b":"

OTHERS_REMAIN: Final = b"others remain"
"""The init process says this to a session that leaves, unless it was the last."""

USE_THE_HOST: Final = "use the host's own daemon, which needs root"


def is_inside() -> bool:
    return DIRECTORY.exists()


def wait_for_start() -> None:
    """Wait while a new sandbox starts its switch and its daemon, and return at once anywhere else.

    If the start has failed, the first caller gets a UserError. Later callers do not, so `up` can retry.
    """
    if STARTER_VARIABLE in os.environ or not START_LOCK.exists():
        return
    with START_LOCK.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if STARTED.exists() or not START_ERRORS.exists():
            return
        reason = START_ERRORS.read_text().strip().removeprefix("error: ") or "its start was interrupted"
        START_ERRORS.unlink()
    raise UserError(f"the sandbox has not started: {reason}", "to try again, run: vswitchctl up")


def warns_of_host() -> bool:
    """Return whether to warn of what belongs to the host, such as its clock and the users of its ports.

    A sandbox has its own ports, and its user can neither see nor mend the rest.
    """
    return not is_inside()


def is_in_use() -> bool:
    """Return whether this process runs in a sandbox, or any user of this host has one."""
    return is_inside() or b" @%b/" % SESSION_PREFIX.encode() in Path("/proc/net/unix").read_bytes()


def request_port(connection: socket.socket, port: int) -> int:
    """Return the port of the host's loopback address that leads to `port` while the connection is open."""
    return _request(connection, b"%d" % port, f"open port {port} outside the sandbox")


def request_display(connection: socket.socket, display: int) -> None:
    """Make the host's X display 'localhost:N' the sandbox's ':N' while the connection is open."""
    _request(connection, DISPLAY_PREFIX + b"%d" % display, f"open the display {display} in the sandbox")


def _request(connection: socket.socket, request: bytes, action: str) -> int:
    connection.send(request)
    reply = connection.recv(MAX_MESSAGE_BYTES)
    if not reply.isdigit():
        raise UserError(f"cannot {action}: {reply.decode() or 'it has ended'}")
    return int(reply)


def publish(port: int) -> int:
    """Return the port at which the user's browser reaches a port of 127.0.0.1, until this process ends."""
    if not is_inside():
        return port
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    atexit.register(connection.close)
    try:
        connection.connect(INNER_ADDRESS)
    except ConnectionRefusedError:
        raise UserError(
            f"port {port} is in a node's namespace, which cannot be reached from outside the sandbox",
            "run the command without 'vswitchctl exec'",
        ) from None
    return request_port(connection, port)
