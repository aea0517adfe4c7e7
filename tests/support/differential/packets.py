"""Open real connections between all endpoints and the outside, and record who answers each of them."""

from __future__ import annotations

import selectors
import socket
import struct
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

from tests.support.differential.generator import HOST_ADDRESS, PORTS, Document
from tests.support.differential.outside import ADDRESSES, OUTSIDE
from tests.support.isolation.world import Namespace
from vswitchctl.runtime.time_scale import scaled

_SOURCE_PORTS = range(32768, 61000)
_QUIET_SECONDS = 0.08
_QUIET_ROUNDS = 2
_MAX_ROUNDS = 40


class Place(NamedTuple):
    """An address of a namespace."""

    namespace: str
    address: str


class Packet(NamedTuple):
    source: Place
    destination: str
    port: int


class Fate(NamedTuple):
    """Who answers a packet. `seen` is the source address, which only the outside reports."""

    receiver: Place
    port: int
    seen: str


Fates = dict[Packet, Fate]
"""A packet that gets no answer has no entry."""


def is_ipv6(address: str) -> bool:
    return ":" in address


def list_places(document: Document) -> list[Place]:
    places = [Place(OUTSIDE, address) for address in ADDRESSES]
    for name, node in document["nodes"].items():
        if node["kind"] == "namespace":
            places += (Place(name, text.partition("/")[0]) for text in node["interfaces"]["eth0"]["ip"])
    return places


def list_packets(document: Document) -> Iterator[Packet]:
    places = list_places(document)
    owners = {place.address: place.namespace for place in places}
    owners[HOST_ADDRESS] = ""
    for router in document["routers"].values():
        owners |= dict.fromkeys(router["floating"], "")
        if "nat" in router:
            owners[router["nat"]] = ""
    for source, destination, port in product(places, owners, PORTS):
        if is_ipv6(source.address) == is_ipv6(destination) and owners[destination] != source.namespace:
            yield Packet(source, destination, port)


class Prober:
    """Finds the fates of packets. Each attempt has a new source port, so it finds no old connection."""

    def __init__(self, protocol: str) -> None:
        self._kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
        self._attempts = Counter[Place]()

    def find_fates(self, document: Document, is_complete: Callable[[Fates], bool]) -> Fates:
        """Repeat the unanswered packets until no more answers come, and `is_complete` misses none.

        The first packets are lost while a router resolves its next hop, and a busy machine answers late.
        """
        fates: Fates = {}
        packets = list(list_packets(document))
        quiet_rounds = 0
        for _ in range(_MAX_ROUNDS):
            found = self._try(list_places(document), [packet for packet in packets if packet not in fates])
            fates |= found
            quiet_rounds = 0 if found else quiet_rounds + 1
            if quiet_rounds >= _QUIET_ROUNDS and is_complete(fates):
                break
        return fates

    def _try(self, places: Sequence[Place], packets: Collection[Packet]) -> Fates:
        fates: Fates = {}
        with ExitStack() as sockets:
            selector = sockets.enter_context(selectors.DefaultSelector())
            for place in places:
                for port, server in zip(PORTS, self._open(place, PORTS, sockets), strict=True):
                    if self._kind == socket.SOCK_STREAM:
                        server.listen(200)
                    answer = partial(self._answer, server, place, port, sockets)
                    selector.register(server, selectors.EVENT_READ, answer)
            for place in places:
                own = [packet for packet in packets if packet.source == place]
                clients = self._open(place, [self._take_port(place) for _ in own], sockets)
                for packet, client in zip(own, clients, strict=True):
                    if self._send(client, packet):
                        read = partial(_read_answer, selector, client, packet, fates)
                        selector.register(client, selectors.EVENT_READ, read)
                _handle_events(selector, 0)
            _handle_events(selector, scaled(_QUIET_SECONDS))
        return fates

    def _take_port(self, place: Place) -> int:
        self._attempts[place] += 1
        return _SOURCE_PORTS[self._attempts[place] % len(_SOURCE_PORTS)]

    def _open(self, place: Place, ports: Iterable[int], sockets: ExitStack) -> list[socket.socket]:
        family = socket.AF_INET6 if is_ipv6(place.address) else socket.AF_INET

        def open_one(port: int) -> socket.socket:
            opened = sockets.enter_context(socket.socket(family, self._kind | socket.SOCK_NONBLOCK))
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            opened.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
            opened.bind((place.address, port))
            return opened

        return Namespace(Path("/run/netns", place.namespace)).call(lambda: list(map(open_one, ports)))

    def _send(self, client: socket.socket, packet: Packet) -> bool:
        """Send the first packet, or return False if the sender has no route for it."""
        try:
            client.connect((packet.destination, packet.port))
            client.send(b"?")
        except BlockingIOError:
            return True
        except OSError:
            return False
        return True

    def _answer(self, server: socket.socket, place: Place, port: int, sockets: ExitStack) -> None:
        prefix = f"{place.namespace} {place.address} {port}"
        with suppress(OSError):  # The server may have no route back.
            if self._kind == socket.SOCK_STREAM:
                connection, client = server.accept()
                sockets.enter_context(connection).send(f"{prefix} {client[0]}".encode())
            else:
                _, client = server.recvfrom(1)
                server.sendto(f"{prefix} {client[0]}".encode(), client)


_IP_FREEBIND = 15
"""With this option of linux/in.h, a socket can bind to an IPv6 address that is still tentative."""


def _handle_events(selector: selectors.BaseSelector, quiet_seconds: float) -> None:
    while events := selector.select(quiet_seconds):
        for key, _ in events:
            key.data()


def _read_answer(
    selector: selectors.BaseSelector, client: socket.socket, packet: Packet, fates: Fates
) -> None:
    selector.unregister(client)
    with suppress(OSError):  # The connection was refused, or the destination is unreachable.
        namespace, address, port, seen = client.recv(200).decode().split()
        if namespace != packet.source.namespace:
            fates[packet] = Fate(Place(namespace, address), int(port), seen if namespace == OUTSIDE else "")
