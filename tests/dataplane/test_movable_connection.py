"""The socket that a migrating connection leaves behind is as silent as a paused VM."""

import socket
import struct

import pytest

from tests.support.traffic.movable_connection import pause

# Recent kernels let only a privileged process attach a filter to a TCP socket.
pytestmark = pytest.mark.ci

RESET_ON_CLOSE = struct.pack("ii", 1, 0)


def test_a_paused_socket_neither_takes_data_nor_resets_its_peer() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname(), timeout=0.1) as near,
        listener.accept()[0] as far,
    ):
        for end in (near, far):  # Otherwise, the kernel would go on retransmitting after the test.
            end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        pause(near)
        far.sendall(b"late")
        with pytest.raises(TimeoutError):
            near.recv(4)
        assert far.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0
