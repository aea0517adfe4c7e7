"""Open many sockets in the namespaces, and handle their events."""

import selectors
import socket
import struct
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path

from tests.support.differential.layout import Place, is_ipv6
from tests.support.isolation.world import Namespace

_TRANSPARENT = {
    socket.AF_INET: (socket.IPPROTO_IP, socket.IP_TRANSPARENT),
    socket.AF_INET6: (socket.IPPROTO_IPV6, 75),  # IPV6_TRANSPARENT of linux/in6.h
}


class Sockets(ExitStack):
    """Closes its sockets when it ends. A TCP connection is reset, so that nothing of it lingers."""

    def __init__(self) -> None:
        super().__init__()
        self._selector = self.enter_context(selectors.DefaultSelector())

    def open(self, place: Place, protocol: str, ports: Iterable[int]) -> list[socket.socket]:
        """Bind a socket to each port. The address may be tentative, or may not belong to the namespace."""
        family = socket.AF_INET6 if is_ipv6(place.address) else socket.AF_INET
        icmp = socket.IPPROTO_ICMPV6 if is_ipv6(place.address) else socket.IPPROTO_ICMP
        kinds = {
            "tcp": (socket.SOCK_STREAM, 0),
            "udp": (socket.SOCK_DGRAM, 0),
            "icmp": (socket.SOCK_RAW, icmp),
        }
        kind, number = kinds[protocol]
        transparent = _TRANSPARENT[family]

        def open_one(port: int) -> socket.socket:
            opened = self.enter_context(socket.socket(family, kind | socket.SOCK_NONBLOCK, number))
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            opened.setsockopt(*transparent, 1)
            opened.bind((place.address, port))
            return opened

        return Namespace(Path("/run/netns", place.namespace)).call(lambda: list(map(open_one, ports)))

    def watch(self, watched: socket.socket, read: Callable[[], object]) -> None:
        self._selector.register(watched, selectors.EVENT_READ, read)

    def ignore(self, watched: socket.socket) -> None:
        self._selector.unregister(watched)

    def handle_events(self, quiet_seconds: float) -> None:
        while events := self._selector.select(quiet_seconds):
            for key, _ in events:
                key.data()
