"""Find the local user at the other end of a TCP connection over loopback."""

import socket
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

_MAPPED: Final = bytes(10) + b"\xff\xff"
"""These bytes precede an IPv4 address that an IPv6 socket uses (RFC 4291, section 2.5.5.2)."""


def find_peer_user(connection: socket.socket) -> int | None:
    """Return the user that owns the peer's socket, or None if this thread's network has no such open socket.

    A closed socket appears with user 0, but has no inode (get_timewait4_sock in net/ipv4/tcp_ipv4.c).
    """
    try:
        peer = connection.getpeername()
    except OSError:  # The peer has reset the connection.
        return None
    own = connection.getsockname()
    prefixes = {"tcp6": b""} if connection.family == socket.AF_INET6 else {"tcp": b"", "tcp6": _MAPPED}
    for table, prefix in prefixes.items():
        ends = _as_in_table(prefix, *peer[:2]), _as_in_table(prefix, *own[:2])
        with suppress(FileNotFoundError), Path("/proc/thread-self/net", table).open() as lines:
            for line in lines:
                _, local, remote, _, _, _, _, user, _, inode, *_ = line.split()
                if (local, remote) == ends:
                    return None if inode == "0" else int(user)
    return None


def _as_in_table(prefix: bytes, address: str, port: int) -> str:
    packed = prefix + ip_address(address).packed
    words = [int.from_bytes(packed[start : start + 4], sys.byteorder) for start in range(0, len(packed), 4)]
    return "".join(f"{word:08X}" for word in words) + f":{port:04X}"
