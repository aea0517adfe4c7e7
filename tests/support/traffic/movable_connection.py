"""A TCP connection whose one end follows a migrating namespace, as a VM takes its sockets along."""

import fcntl
import socket
import struct
import termios
from contextlib import contextmanager, suppress

from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.drivers.netlink.classic_bpf import RETURN, Instruction, assemble, attach
from vswitchctl.runtime.time_scale import scaled

REPAIR, REPAIR_QUEUE, QUEUE_SEQ, REPAIR_OPTIONS, TIMESTAMP = 19, 20, 21, 22, 24
"""The socket options of Linux with which CRIU restores a connection (include/uapi/linux/tcp.h)."""

RECEIVE_QUEUE, SEND_QUEUE = 1, 2
SIZE = 40_000
"""A transfer is larger than the first window, so that the receiver's acknowledgements must pass too."""


class MovableConnection:
    """`near` is the socket in the namespace that can move, and `far` is its peer."""

    def __init__(self, near, far):
        self.near, self.far = near, far
        self._paused = []

    def downloads(self, seconds=None):
        return _transfer(self.far, self.near, seconds)

    def uploads(self, seconds=None):
        return _transfer(self.near, self.far, seconds)

    @contextmanager
    def moving(self, find_namespace):
        """Pause the near socket, and open a copy of it in the namespace that exists after the block.

        The new namespace can exist before the switches send the traffic there. The old socket therefore stays
        open, or its namespace would answer a late segment with a reset, which a paused VM never does.
        """
        until(
            lambda: not _unacknowledged(self.near) and not _unacknowledged(self.far), "nothing is in flight"
        )
        old, tcp = self.near, socket.IPPROTO_TCP
        old.setsockopt(tcp, REPAIR, 1)
        numbers = {}
        for queue in (RECEIVE_QUEUE, SEND_QUEUE):
            old.setsockopt(tcp, REPAIR_QUEUE, queue)
            numbers[queue] = old.getsockopt(tcp, QUEUE_SEQ, 4)
        scales, clock = old.getsockopt(tcp, socket.TCP_INFO, 8)[6], old.getsockopt(tcp, TIMESTAMP, 4)
        segment_size = old.getsockopt(tcp, socket.TCP_MAXSEG)
        family, local, remote = old.family, old.getsockname(), old.getpeername()
        pause(old)
        self._paused.append(old)
        yield
        self.near = new = socket_in(find_namespace(), family, socket.SOCK_STREAM)
        new.setsockopt(tcp, REPAIR, 1)
        for queue, number in numbers.items():
            new.setsockopt(tcp, REPAIR_QUEUE, queue)
            new.setsockopt(tcp, QUEUE_SEQ, number)
        new.bind(local)
        new.connect(remote)
        # The kinds of the TCP options: segment size, window scale, selective acknowledgements and timestamps.
        options = {2: segment_size, 3: scales & 15 | scales >> 4 << 16, 4: 0, 8: 0}
        new.setsockopt(tcp, REPAIR_OPTIONS, b"".join(struct.pack("II", *one) for one in options.items()))
        new.setsockopt(tcp, TIMESTAMP, clock)
        new.setsockopt(tcp, REPAIR, 0)
        new.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)

    def close(self):
        for sock in (self.near, self.far, *self._paused):
            sock.close()


def pause(sock):
    """Make a socket drop every segment without a reply."""
    attach(sock, assemble([Instruction(RETURN, 0)]))


@contextmanager
def connection(client_namespace, server_namespace, address, port, *, server_port=None, server_moves=False):
    """Connect to an address, behind which a new server listens."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket_in(server_namespace, family, socket.SOCK_STREAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", server_port or port))
        listener.listen()
        client = socket_in(client_namespace, family, socket.SOCK_STREAM)
        client.connect((address, port))
        ends = client, listener.accept()[0]
    opened = MovableConnection(*(reversed(ends) if server_moves else ends))
    try:
        yield opened
    finally:
        opened.close()


def _unacknowledged(sock):
    return struct.unpack("I", fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)))[0]


def _transfer(sender, receiver, seconds):
    """Return whether all data arrives."""
    sender.settimeout(scaled(20))
    receiver.settimeout(seconds or scaled(20))
    sender.sendall(b"x" * SIZE)
    received = 0
    with suppress(TimeoutError):
        while received < SIZE and (data := receiver.recv(SIZE)):
            received += len(data)
    return received >= SIZE
