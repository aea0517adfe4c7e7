"""Identify the user at the other end of a Unix socket."""

import socket
import struct
from typing import Any

UCRED = struct.Struct("=iII")
"""The layout of `struct ucred`, which holds a process ID, user ID and group ID. See unix(7)."""


def peer_uid(connection: Any) -> int:
    """Return the user ID of the process at the other end. See SO_PEERCRED in unix(7)."""
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, UCRED.size)
    _pid, uid, _gid = UCRED.unpack(credentials)
    return int(uid)
