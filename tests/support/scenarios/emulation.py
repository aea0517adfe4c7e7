"""Builds topologies with emulated links, and measures their paths with real packets."""

import re
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Event
from typing import Any

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.fabrics import ports_with_bfd
from tests.support.traffic.tcp_path import tcp_path
from vswitchctl.drivers.netns import run_in_namespace

_SO_RCVBUFFORCE = 33  # asm-generic/socket.h


def emulated(a: str, b: str, cost: int = 1, **values: Any) -> dict[str, Any]:
    return {"ends": [a, b], "cost": cost, "emulate": values}


def emulate_endpoint(document: dict[str, Any], namespace: str, **values: Any) -> None:
    """Replace the key `bridge` of a namespace with an emulated link."""
    bridge = document["nodes"][namespace].pop("bridge")
    document["links"].append(emulated(f"{namespace}:eth0", bridge, **values))


def round_trips(namespace: str, address: str, count: int, interval: float) -> list[float]:
    """Return the time of each answered ping in seconds."""
    options = ("-n", "-c", str(count), "-i", str(interval), "-W", "3")
    said = inside("ping", *options, address, namespace=namespace, check=False)
    return [float(time) / 1000 for time in re.findall(r"time=([\d.]+) ms", said)]


def round_trip(namespace: str, address: str) -> float:
    """Return the shortest time of several pings, because a busy machine only adds to it."""
    return min(round_trips(namespace, address, count=20, interval=0.1))


@contextmanager
def connected(client: str, server: str, address: str) -> Iterator[tuple[socket.socket, socket.socket]]:
    with tcp_path(Path("/run/netns", client), Path("/run/netns", server), address) as path:
        sender, receiver = next(path.connections(1))
        with sender, receiver:
            yield sender, receiver


def transfer_rate(sender: socket.socket, receiver: socket.socket, size: int) -> float:
    """Send some bytes, and return their rate in bit/s. The first fifth is left to the slow start."""
    with ThreadPoolExecutor(1) as thread:
        sending = thread.submit(sender.sendall, bytes(size))
        skipped = _receive(receiver, size // 5)
        start = time.monotonic()
        measured = _receive(receiver, size - skipped)
        seconds = time.monotonic() - start
        sending.result()
    return 8 * measured / seconds


def _receive(receiver: socket.socket, at_least: int) -> int:
    received = 0
    while received < at_least:
        data = receiver.recv(1 << 16)
        assert data, "the connection has ended"
        received += len(data)
    return received


@contextmanager
def overloading(namespace: str, address: str, rate: int) -> Iterator[None]:
    """Send UDP datagrams at a rate in bit/s until the end of the block."""
    stop = Event()

    def send(sock: socket.socket) -> None:
        start = time.monotonic()
        sent = 0
        while not stop.wait(0.02):
            while 8 * sent < rate * (time.monotonic() - start):
                sent += sock.sendto(bytes(1400), (address, 9))

    sock = run_in_namespace(namespace, lambda: socket.socket(type=socket.SOCK_DGRAM))
    with sock, ThreadPoolExecutor(1) as thread:
        sending = thread.submit(send, sock)
        try:
            yield
        finally:
            stop.set()
            sending.result()


def count_arrivals(source: str, target: str, address: str, *, count: int, size: int, interval: float) -> int:
    """Send UDP datagrams at least `interval` seconds apart, and count them until none comes for 3 seconds."""
    sender = run_in_namespace(source, lambda: socket.socket(type=socket.SOCK_DGRAM))
    receiver = run_in_namespace(target, lambda: socket.socket(type=socket.SOCK_DGRAM))
    with sender, receiver:
        receiver.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 24)
        receiver.bind((address, 0))
        receiver.settimeout(3)
        for _ in range(count):
            sender.sendto(bytes(size), receiver.getsockname())
            time.sleep(interval)
        arrived = 0
        with suppress(TimeoutError):
            while arrived < count:
                receiver.recv(size)
                arrived += 1
    return arrived


def bfd_flaps(stack: Stack) -> dict[str, str]:
    """Return how often the BFD session of each port has changed its state."""
    return {
        port: stack.vsctl("get", "interface", port, "bfd_status:flap_count") for port in ports_with_bfd(stack)
    }


def dropped_frames(device: str) -> int:
    """Return the number of frames that the queue of an emulated link has dropped."""
    return int(re.search(r"dropped (\d+)", run("tc", "-s", "qdisc", "show", "dev", device, "root"))[1])
