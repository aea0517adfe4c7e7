"""Find out whether this process runs in `vswitchctl sandbox`, and open its ports for the user outside."""

from __future__ import annotations

import atexit
import socket
from pathlib import Path
from typing import Final

from vswitchctl.errors import UserError

DIRECTORY: Final = Path("/run/vswitchctl-sandbox")
"""This directory exists only inside a sandbox."""

INNER_ADDRESS: Final = "\0vswitchctl-sandbox"
"""The init process publishes ports for the clients of this abstract socket in the sandbox's network."""

MAX_MESSAGE_BYTES: Final = 4096

OTHERS_REMAIN: Final = b"others remain"
"""The init process says this to a session that leaves, unless it was the last."""

USE_THE_HOST: Final = "use the host's own daemon, which needs root"


def is_inside() -> bool:
    return DIRECTORY.exists()


def request_port(connection: socket.socket, port: int) -> int:
    """Return the port of the host's loopback address that leads to `port` while the connection is open."""
    connection.send(str(port).encode())
    reply = connection.recv(MAX_MESSAGE_BYTES)
    if not reply.isdigit():
        raise UserError(f"cannot open port {port} outside the sandbox: {reply.decode() or 'it has ended'}")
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
