"""Sends and receives the probes of the soak test, with sockets in the namespaces of the lab."""

import select
import socket
import struct
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.support.soak.documents import PORTS
from tests.support.traffic.frames import ETH_P_ALL, socket_in
from tests.support.traffic.packets import checksum

ECHO_REPLY, ECHO_REQUEST = 0, 8
"""The ICMP types of RFC 792."""

_ETHERNET, _IPV4, _ECHO = 14, 20, struct.Struct("!BBHHH")


def open_socket(namespace: Path, kind: int = socket.SOCK_STREAM, protocol: int = 0) -> socket.socket:
    """Open an IPv4 socket that does not block."""
    opened = socket_in(str(namespace), socket.AF_INET, kind, protocol)
    opened.setblocking(False)
    return opened


def icmp_socket(namespace: Path) -> socket.socket:
    return open_socket(namespace, socket.SOCK_RAW, socket.IPPROTO_ICMP)


def listening_socket(namespace: Path, port: int) -> socket.socket:
    server = open_socket(namespace)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind(("", port))
    server.listen(128)
    return server


def sniffer(namespace: Path, device: str) -> socket.socket:
    """Open a socket that receives the frames of a device in both directions."""
    opened = socket_in(str(namespace), socket.AF_PACKET, socket.SOCK_RAW)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
    opened.bind((device, ETH_P_ALL))
    opened.setblocking(False)
    return opened


def received(receiver: socket.socket) -> Iterator[bytes]:
    """Yield the packets that have arrived so far."""
    with suppress(BlockingIOError):
        while True:
            yield receiver.recv(200)


def send_echo(sender: socket.socket, address: str, identifier: int, sequence: int = 0) -> None:
    unsummed = _ECHO.pack(ECHO_REQUEST, 0, 0, identifier, sequence)
    with suppress(OSError):  # A namespace without a route cannot send, which counts as a lost packet.
        sender.sendto(_ECHO.pack(ECHO_REQUEST, 0, checksum(unsummed), identifier, sequence), (address, 0))


def echo_replies(receiver: socket.socket) -> Iterator[tuple[int, int]]:
    """Yield the identifier and the sequence number of each reply that an ICMP socket has received."""
    for packet in received(receiver):
        kind, _, _, identifier, sequence = _ECHO.unpack_from(packet, _IPV4)
        if kind == ECHO_REPLY:
            yield identifier, sequence


def sniffed_echo_requests(receiver: socket.socket) -> Iterator[int]:
    """Yield the identifier of each request that a sniffer has received."""
    for frame in received(receiver):
        if frame[12:14] == b"\x08\x00" and frame[_ETHERNET + 9] == socket.IPPROTO_ICMP:
            kind, _, _, identifier, _ = _ECHO.unpack_from(frame, _ETHERNET + _IPV4)
            if kind == ECHO_REQUEST:
                yield identifier


@contextmanager
def tcp_servers(namespaces: Mapping[str, Path]) -> Iterator[None]:
    """Serve `PORTS` in each namespace. A server replies with its name and the address of its client."""
    with ExitStack() as stack:
        names = {
            stack.enter_context(listening_socket(namespace, port)): name
            for name, namespace in namespaces.items()
            for port in PORTS
        }
        stop_signal, stop = map(stack.enter_context, socket.socketpair())

        def serve():
            while stop_signal not in (ready := select.select([*names, stop_signal], [], [])[0]):
                for server in ready:
                    with suppress(OSError):  # Health checks reset their connections.
                        connection, (client, _) = server.accept()
                        with connection:
                            connection.send(f"{names[server]} {client}".encode())

        thread = threading.Thread(target=serve)
        thread.start()
        stack.callback(thread.join)
        stack.callback(stop.close)
        yield
