"""Measure the throughput and the connection rate of TCP in a fraction of a second.

One thread runs both ends, so a machine with two cores has the other one free for ovs-vswitchd.
"""

import select
import socket
import struct
import time

from tests.support.traffic.tcp_path import TcpPath, close_from_server
from vswitchctl.runtime.time_scale import scaled

WARM_UP_SECONDS = 0.05
"""This time covers ARP, the upcalls and TCP's slow start."""

CONNECTIONS_PER_BATCH = 50

_BUFFER = bytearray(1 << 20)


def throughput(path: TcpPath, seconds: float) -> float:
    """Return the Mbit/s of one new TCP stream."""
    ((client, server),) = path.connections(1)
    with client, server:
        for end in (client, server):
            # A reset discards the unsent data, which would otherwise disturb the next stream.
            end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            end.setblocking(False)
        _stream(client, server, WARM_UP_SECONDS)
        return _stream(client, server, seconds) * 8 / 1e6


def _stream(client: socket.socket, server: socket.socket, seconds: float) -> float:
    """Send for at least this time, and return the bytes per second that arrived."""
    began = time.monotonic()
    received = 0
    while (elapsed := time.monotonic() - began) < seconds or not received:
        readable, writable, _ = select.select([server], [client], [], scaled(20))
        if not readable and not writable:
            raise SystemExit(f"bench/forwarding: the stream to {client.getpeername()[0]} has stalled")
        if writable:
            client.send(_BUFFER)
        if readable:
            received += server.recv_into(_BUFFER)
    return received / elapsed


def connection_rate(path: TcpPath, seconds: float) -> float:
    """Return how many connections per second can be opened and closed one after the other."""
    _connect(path, WARM_UP_SECONDS)
    return _connect(path, seconds)


def _connect(path: TcpPath, seconds: float) -> float:
    began = time.monotonic()
    opened = 0
    while (elapsed := time.monotonic() - began) < seconds or not opened:
        for client, server in path.connections(CONNECTIONS_PER_BATCH):
            close_from_server(client, server)
        opened += CONNECTIONS_PER_BATCH
    return opened / elapsed
