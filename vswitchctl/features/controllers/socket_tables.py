"""Look up a controller in the kernel's socket tables (proc_net(5)), so that it sees no connection."""

import errno
import re
import socket
from array import array
from contextlib import suppress
from pathlib import Path

from vswitchctl.model.document.controllers import UNIX
from vswitchctl.model.document.ovsdb_addresses import parse_server_address


def count_connections(address: str) -> int:
    """Count the open connections from this host to an address."""
    if address.startswith(UNIX):
        # An accepted socket has the state SS_CONNECTED, and the path of its listener.
        return _count_lines("unix", rf" 03 +\d+ {re.escape(address.removeprefix(UNIX))}$")
    server = parse_server_address(address)
    words = "".join(f"{word:08X}" for word in array("I", server.address.packed))
    return _count_lines("tcp*", f" {words}:{server.port:04X} 01 ")  # The state is TCP_ESTABLISHED.


def is_listening(address: str) -> bool:
    """Check whether a program waits at an address. One with TLS does not count, since it may be remote."""
    if address.startswith(UNIX):
        path = address.removeprefix(UNIX)
        # The file outlives a killed program. A living one has another type of socket, and so notices nothing.
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe, suppress(OSError):
            return probe.connect_ex(path) not in (errno.ECONNREFUSED, errno.ENOENT)
        return Path(path).is_socket()  # The path is too long for an address.
    if address.startswith("ssl:"):
        return False
    port = parse_server_address(address).port
    return _count_lines("tcp*", f":{port:04X} 0+:0000 0A ") > 0  # The state is TCP_LISTEN.


def _count_lines(tables: str, pattern: str) -> int:
    text = "".join(table.read_text(errors="replace") for table in Path("/proc/self/net").glob(tables))
    return len(re.findall(pattern, text, re.MULTILINE))
