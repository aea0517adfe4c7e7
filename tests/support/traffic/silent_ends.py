"""Connections between namespaces in which one side sends all the time, and the other one says nothing.

So a firewall between them that has forgotten the connection has nothing to learn it from.
"""

import contextlib
import socket
import struct
import threading
import time

from tests.support.switch.instances import HostNamespace
from tests.support.waiting import until

SECONDS = 30
PERIOD = 0.005
FRAME = struct.Struct("!Q")


class Stream:
    """Numbers, one each 5 ms, from who answers to who opened the connection, and says nothing more."""

    def __init__(self, name: str, sender: socket.socket, receiver: socket.socket) -> None:
        self.name = name
        self.seen: list[int] = []
        self._sender, self._receiver = sender, receiver
        self._ending = threading.Event()
        self._threads = [threading.Thread(target=run, daemon=True) for run in (self._send, self._receive)]
        for thread in self._threads:
            thread.start()

    def _send(self) -> None:
        number = 0
        while not self._ending.wait(PERIOD):
            # No port, no carrier: of UDP the packet is lost, as it would be on the way.
            with contextlib.suppress(OSError):
                self._sender.sendall(FRAME.pack(number))
            number += 1

    def _receive(self) -> None:
        while not self._ending.is_set():
            with contextlib.suppress(TimeoutError):
                data = self._receiver.recv(FRAME.size, socket.MSG_WAITALL)
                if len(data) < FRAME.size:
                    return
                self.seen.append(*FRAME.unpack(data))

    def flows(self) -> None:
        """Fifty more arrive, and none is missing between them."""
        at = len(self.seen)
        until(lambda: len(self.seen) >= at + 51, f"{self.name} stands still after {at}")
        arrived = self.seen[at + 1 : at + 51]
        assert arrived == list(range(arrived[0], arrived[0] + 50)), self.name

    def speak(self) -> None:
        """The silent end says something after all."""
        self._receiver.sendall(b"still there")

    def stands(self) -> None:
        """Nothing arrives any more, but what was on its way."""

        def silent() -> bool:
            at = len(self.seen)
            time.sleep(100 * PERIOD)
            return len(self.seen) == at

        until(silent, f"{self.name} goes on")

    def close(self) -> None:
        self._ending.set()
        for thread in self._threads:
            thread.join()
        self._sender.close()
        self._receiver.close()


def opened(kind: int, opener: HostNamespace, server: HostNamespace, ip: str, port: int) -> Stream:
    """A connection to `ip` in `server`, and a stream back."""
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    with server.enter():
        listener = socket.socket(family, kind)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.settimeout(SECONDS)
    listener.bind((ip, port))
    with opener.enter():
        receiver = socket.socket(family, kind)
    receiver.settimeout(SECONDS)
    if kind == socket.SOCK_STREAM:
        listener.listen()
        receiver.connect((ip, port))
        sender = listener.accept()[0]
        listener.close()
    else:
        receiver.connect((ip, port))
        receiver.send(b"open")
        sender = listener
        sender.connect(sender.recvfrom(16)[1])
    receiver.settimeout(0.2)
    name = "{} {}".format("TCP" if kind == socket.SOCK_STREAM else "UDP", ip)
    return Stream(name, sender, receiver)
