"""Holds a TCP connection on each path, and measures the gaps in a stream of UDP packets beside it."""

import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count, cycle
from pathlib import Path as File

from tests.support.routine.layout import Path
from tests.support.soak.sockets import (
    echo_replies,
    icmp_socket,
    listening_socket,
    open_socket,
    received,
    send_echo,
)
from vswitchctl.runtime.time_scale import scaled

INTERVAL = scaled(0.05)
CONNECT_SECONDS = scaled(10.0)

Sockets = tuple[str, frozenset[tuple[str, int]]]
"""A protocol and the addresses of both ends. A switch that has lost a connection may reverse it."""

_SENT_AT = struct.Struct("d")
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
_PING_IDENTIFIERS = count(1)


def _reset(end: socket.socket) -> None:
    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    end.close()


class Connection:
    """Both ends of a TCP connection."""

    def __init__(self, client_namespace: File, address: tuple[str, int], listener: socket.socket) -> None:
        self._client = open_socket(client_namespace)
        self._client.settimeout(CONNECT_SECONDS)
        listener.settimeout(CONNECT_SECONDS)
        self._client.connect(address)
        self._server = listener.accept()[0]
        self.server_address = self._server.getsockname()
        self.sockets = "tcp", frozenset((self._client.getsockname(), self.server_address))

    def works(self, seconds: float) -> bool:
        """Send a byte each way, and return whether each arrived in time.

        The server sends first, because a packet of the client could restore a lost conntrack entry.
        """
        try:
            for sender, receiver in ((self._server, self._client), (self._client, self._server)):
                receiver.settimeout(seconds)
                sender.send(b"x")
                if not receiver.recv(1):
                    return False
        except OSError:
            return False
        return True

    def close(self) -> None:
        _reset(self._client)
        _reset(self._server)


class EchoConnection:
    """A TCP connection to the echo service of the VM."""

    def __init__(self, client_namespace: File, address: tuple[str, int], own_address: str) -> None:
        self._client = open_socket(client_namespace)
        self._client.settimeout(CONNECT_SECONDS)
        self._client.connect(address)
        self.sockets = "tcp", frozenset((self._client.getsockname(), (own_address, address[1])))

    def works(self, seconds: float) -> bool:
        try:
            self._client.settimeout(seconds)
            self._client.send(b"x")
            return bool(self._client.recv(1))
        except OSError:
            return False

    def close(self) -> None:
        _reset(self._client)


class Datagrams:
    """Both ends of a flow of UDP packets, which the server sends back."""

    def __init__(self, path: Path, client_namespace: File, server_namespace: File, own_address: str) -> None:
        self._client = open_socket(client_namespace, socket.SOCK_DGRAM)
        self._client.connect((path.address, path.port))
        self._server = open_socket(server_namespace, socket.SOCK_DGRAM)
        self._server.bind((own_address, path.server_port))
        self.sockets = "udp", frozenset((self._client.getsockname(), self._server.getsockname()))

    def send(self, moment: float) -> None:
        """Send a packet, and let the server answer at once, so that the client normally sends next."""
        self._client.send(_SENT_AT.pack(moment))
        select.select([self._server], [], [], INTERVAL / 2)

    def answers(self) -> Iterator[float]:
        """Yield the times at which the newly answered packets were sent."""
        with suppress(OSError):
            while True:
                self._server.sendto(*self._server.recvfrom(_SENT_AT.size))
        for packet in received(self._client):
            yield from _SENT_AT.unpack(packet)

    def close(self) -> None:
        self._client.close()
        self._server.close()


class Pings:
    """Takes the place of `Datagrams` towards the VM, which has no echo service for UDP."""

    sockets = None

    def __init__(self, client_namespace: File, address: str) -> None:
        self._client = icmp_socket(client_namespace)
        self._address = address
        self._identifiers = [next(_PING_IDENTIFIERS)]
        self._sequence_numbers = cycle(range(1 << 16))
        self._moments: dict[int, float] = {}

    def send(self, moment: float) -> None:
        sequence = next(self._sequence_numbers)
        self._moments[sequence] = moment
        send_echo(self._client, self._address, self._identifiers[-1], sequence)

    def start_again(self) -> None:
        """Take an identifier for which no host has a conntrack entry from an earlier stay of the VM.

        The userspace datapath of Open vSwitch 3.1.0 cannot translate a ping while its entry has expired but
        is not yet removed, because the reverse entry still counts (conn_expired in lib/conntrack.c).
        """
        self._identifiers.append(next(_PING_IDENTIFIERS))

    def answers(self) -> Iterator[float]:
        for identifier, sequence in echo_replies(self._client):
            if identifier in self._identifiers:
                yield self._moments[sequence]

    def close(self) -> None:
        self._client.close()


def open_stream(path: Path, client_namespace: File, server_namespace: File) -> Stream:
    with listening_socket(server_namespace, path.server_port) as listener:
        connection = Connection(client_namespace, (path.address, path.port), listener)
    own_address, _ = connection.server_address
    return Stream(connection, Datagrams(path, client_namespace, server_namespace, own_address))


def open_stream_to_guest(path: Path, client_namespace: File, own_address: str) -> Stream:
    connection = EchoConnection(client_namespace, (path.address, path.port), own_address)
    return Stream(connection, Pings(client_namespace, path.address))


class Stream:
    """The traffic on one path.

    Gaps are measured between the times at which the answered packets were sent. A pause of the sender does
    not count, so a busy machine causes no gap unless it loses packets.
    """

    def __init__(self, connection: Connection | EchoConnection, packets: Datagrams | Pings) -> None:
        self.connection = connection
        self.packets = packets
        self._sent: list[float] = []
        self._answered: set[float] = set()
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def has_answer_since(self, moment: float) -> bool:
        with self._lock:
            return max(self._answered, default=0.0) > moment

    def is_answered_within(self, seconds: float) -> bool:
        began = time.monotonic()
        while not self.has_answer_since(began) and time.monotonic() < began + seconds:
            time.sleep(INTERVAL)
        return self.has_answer_since(began)

    def take_longest_gap(self) -> float:
        """Return the longest loss before the latest answer, in seconds, and forget those packets."""
        with self._lock:
            latest = max(self._answered, default=0.0)
            longest = 0
            lost = 0
            while self._sent and self._sent[0] <= latest:
                lost = 0 if self._sent.pop(0) in self._answered else lost + 1
                longest = max(longest, lost)
            self._answered.clear()
        return longest * INTERVAL

    def close(self) -> None:
        self._stopped.set()
        self._thread.join()
        self.packets.close()
        self.connection.close()

    def _run(self) -> None:
        now = time.monotonic()
        while not self._stopped.wait(now + INTERVAL - time.monotonic()):
            now = time.monotonic()
            with self._lock:
                self._sent.append(now)
            with suppress(OSError):  # An ICMP error or a missing route counts as a lost packet.
                self.packets.send(now)
            with self._lock, suppress(OSError):
                self._answered.update(self.packets.answers())


@contextmanager
def new_connections(client_namespace: File, server_namespace: File, address: str) -> Iterator[None]:
    """Keep opening connections during the block, and check afterwards that all of them work."""
    connections: list[Connection] = []
    errors: list[OSError] = []
    stopped = threading.Event()

    def keep_connecting() -> None:
        with listening_socket(server_namespace, 0) as listener:
            target = address, listener.getsockname()[1]
            while not stopped.wait(2 * INTERVAL):
                try:
                    connections.append(Connection(client_namespace, target, listener))
                except OSError as error:
                    errors.append(error)

    thread = threading.Thread(target=keep_connecting)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()
    assert not errors, "connections could not be opened during the operation"
    for number, connection in enumerate(connections, 1):
        assert connection.works(CONNECT_SECONDS), f"new connection {number} of {len(connections)} was lost"
        connection.close()
