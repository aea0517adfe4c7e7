"""Test whether a TCP port of another host accepts connections."""

import socket
import struct
from typing import Any, Final

Socket = tuple[str, int]
"""An IP address or a host name, and a TCP port."""

_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


def probe_port(address: Socket, seconds: float) -> OSError | None:
    """Return the reason why a port accepts no connection, or None if it does.

    ConnectionRefusedError usually means that the packet has reached the host, where nothing listens.
    """
    host, port = address
    try:
        candidates = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        return OSError(f"cannot resolve the name: {error}")
    errors = []
    for family, *_, target in candidates:
        try:
            _begin_handshake(family, target, seconds)
        except OSError as error:
            errors.append(error)
        else:
            return None
    return next((error for error in errors if isinstance(error, ConnectionRefusedError)), errors[0])


def _begin_handshake(family: int, target: tuple[Any, ...], seconds: float) -> None:
    """Wait for the server's SYN-ACK, and reset the connection before the server's program sees it.

    A QEMU that awaits a migration would take the first connection for the VM's memory. Without TCP_QUICKACK,
    Linux holds the last ACK of the handshake back for 200 ms (tcp_rcv_synsent_state_process in tcp_input.c).
    """
    with socket.socket(family) as probe:
        probe.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        probe.settimeout(seconds)
        probe.connect(target)
