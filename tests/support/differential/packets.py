"""Send real packets between all endpoints and the outside, and record where each arrives and who answers."""

import socket
import struct
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count, product
from typing import NamedTuple

from tests.support.differential.addresses import PORTS
from tests.support.differential.draft import Document
from tests.support.differential.layout import Place, is_ipv6, list_entrances, list_nat_addresses, list_places
from tests.support.differential.sockets import Sockets
from tests.support.traffic.packets import checksum
from vswitchctl.runtime.time_scale import scaled

QUIET_SECONDS = 0.08
_QUIET_ROUNDS = 2
_MAX_ROUNDS = 12

_SOURCE_PORTS = range(40000, 61000)
"""The other modules use the ports below and above these."""

_BALANCED_ATTEMPTS = 7
"""In at least three rounds, so many attempts miss one of two targets only once in a million times."""

_ECHO_REQUESTS = {False: 8, True: 128}
_ECHO_REPLIES = (0, 129)

_attempts = Counter[Place]()
_identifiers = count(1)


class Packet(NamedTuple):
    """The port of a ping is 0."""

    source: Place
    destination: str
    port: int


class Fate(NamedTuple):
    """Who receives a packet. `seen` is the source address, which only the outside reports."""

    receiver: Place
    port: int
    seen: str


Fates = dict[Packet, set[Fate]]
"""A packet to a port forward can have several fates, and a lost packet has no entry."""


class Probed(NamedTuple):
    """`fates` has the answered packets. `arrivals` adds the datagrams and pings whose answer was lost."""

    fates: Fates
    arrivals: Fates


def list_ports(protocol: str) -> Sequence[int]:
    return (0,) if protocol == "icmp" else PORTS


def list_packets(document: Document, protocol: str, former: Document | None = None) -> Iterator[Packet]:
    """Yield the packets that concern the topology, including those to the NAT addresses that it had."""
    places = list_places(document)
    owners = defaultdict[str, list[Place]](list)
    for place in places:
        owners[place.address].append(place)
    nat_addresses = [*list_nat_addresses(document), *list_nat_addresses(former or document)]
    for source, destination in product(places, dict.fromkeys((*owners, *nat_addresses))):
        is_own = any(owner.namespace == source.namespace for owner in owners[destination])
        stays_outside = source.is_outside and any(owner.is_outside for owner in owners[destination])
        if is_ipv6(source.address) == is_ipv6(destination) and not is_own and not stays_outside:
            yield from (Packet(source, destination, port) for port in list_ports(protocol))


def find_balanced(document: Document, packets: Iterable[Packet]) -> set[Packet]:
    """Return the packets whose source port selects one of several targets."""
    balanced = set()
    entrances = [one for one in list_entrances(document) if len(one.forward.get("to", ())) > 1]
    for entrance, packet in product(entrances, packets):
        if packet.destination == entrance.address and entrance.has_port(packet.port):
            balanced.add(packet)
    return balanced


def _take_source_port(place: Place) -> int:
    """Return a port for which no old connection exists."""
    _attempts[place] += 1
    return _SOURCE_PORTS[_attempts[place] % len(_SOURCE_PORTS)]


def probe(
    document: Document,
    protocol: str,
    packets: Iterable[Packet],
    list_waiting: Callable[[Fates], Collection[Place]],
) -> Probed:
    """Repeat the unanswered packets until no more answers come, and then only for the waiting senders.

    The first packets are lost while a router resolves its next hop, and a busy machine answers late.
    """
    probed = Probed({}, {})
    packets = list(packets)
    balanced = find_balanced(document, packets)
    quiet_rounds = 0
    for _ in range(_MAX_ROUNDS):
        pending = [packet for packet in packets if packet not in probed.fates and packet not in balanced]
        for packet in balanced:
            if len(probed.fates.get(packet, ())) < 2:
                pending += [packet] * _BALANCED_ATTEMPTS
        known = _count_fates(probed)
        with Sockets() as sockets:
            _Round(sockets, protocol, probed).send(list_places(document), pending, _take_source_port)
        quiet_rounds = 0 if _count_fates(probed) > known else quiet_rounds + 1
        if quiet_rounds >= _QUIET_ROUNDS:
            waiting = list_waiting(probed.fates)
            packets = [packet for packet in packets if packet.source in waiting]
            balanced.intersection_update(packets)
            if not packets:
                break
    return probed


def send_once(document: Document, protocol: str, packet: Packet, source_port: int) -> Probed:
    probed = Probed({}, {})
    with Sockets() as sockets:
        _Round(sockets, protocol, probed).send(list_places(document), [packet], lambda _: source_port)
    return probed


def _count_fates(probed: Probed) -> int:
    return sum(map(len, (*probed.fates.values(), *probed.arrivals.values())))


def build_ping(place: Place, identifier: int, payload: bytes) -> bytes:
    """Build an echo request (RFC 792). For IPv6, the kernel replaces the checksum."""
    kind = _ECHO_REQUESTS[is_ipv6(place.address)]
    rest = struct.pack("!HH", identifier, 1) + payload
    return struct.pack("!BBH", kind, 0, checksum(bytes([kind, 0, 0, 0]) + rest)) + rest


class _Round:
    """Sends some packets once. A datagram or a ping carries a token, by which its receiver recognizes it."""

    def __init__(self, sockets: Sockets, protocol: str, probed: Probed) -> None:
        self._sockets = sockets
        self._protocol = protocol
        self._probed = probed
        self._sent: dict[bytes, Packet] = {}
        self._arrived: dict[bytes, Fate] = {}
        self._answered = set[bytes]()

    def send(self, places: list[Place], packets: list[Packet], choose_port: Callable[[Place], int]) -> None:
        servers = {place: self._serve(place) for place in places}
        for place in places:
            own = [packet for packet in packets if packet.source == place]
            if self._protocol == "icmp":
                self._ping(servers[place][0], own)
            else:
                clients = self._sockets.open(place, self._protocol, [choose_port(place) for _ in own])
                for packet, client in zip(own, clients, strict=True):
                    self._connect(client, packet)
            self._sockets.handle_events(0)
        self._sockets.handle_events(scaled(QUIET_SECONDS))
        for token, fate in self._arrived.items():
            if token in self._sent:
                _record(self._probed.arrivals, self._sent[token], fate)
            if token in self._sent and token in self._answered:
                _record(self._probed.fates, self._sent[token], fate)

    def _serve(self, place: Place) -> list[socket.socket]:
        ports = list_ports(self._protocol)
        read = {"tcp": self._accept, "udp": self._echo, "icmp": self._read_icmp}[self._protocol]
        servers = self._sockets.open(place, self._protocol, ports)
        for port, server in zip(ports, servers, strict=True):
            if self._protocol == "tcp":
                server.listen(400)
            self._sockets.watch(server, partial(read, server, place, port))
        return servers

    def _make_token(self, packet: Packet) -> tuple[int, bytes]:
        number = next(_identifiers)
        token = number.to_bytes(8)
        self._sent[token] = packet
        return number, token

    def _ping(self, client: socket.socket, packets: list[Packet]) -> None:
        for packet in packets:
            number, token = self._make_token(packet)
            with suppress(OSError):  # The sender may have no route.
                client.sendto(build_ping(packet.source, number % 0x10000, token), (packet.destination, 0))

    def _connect(self, client: socket.socket, packet: Packet) -> None:
        _, token = self._make_token(packet)
        try:
            client.connect((packet.destination, packet.port))
            if self._protocol == "udp":
                client.send(token)
        except BlockingIOError:
            pass
        except OSError:  # The sender has no route.
            return
        self._sockets.watch(client, partial(self._read_answer, client, token))

    def _accept(self, server: socket.socket, place: Place, port: int) -> None:
        with suppress(OSError):  # The client may have reset the connection.
            connection, client = server.accept()
            self._sockets.enter_context(connection)
            connection.send(f"{place.namespace} {place.address} {port} {client[0]}".encode())

    def _echo(self, server: socket.socket, place: Place, port: int) -> None:
        with suppress(OSError):  # The server may have no route back.
            token, client = server.recvfrom(200)
            self._arrived[token] = Fate(place, port, client[0])
            server.sendto(token, client)

    def _read_icmp(self, server: socket.socket, place: Place, port: int) -> None:
        """Note a request, which the kernel answers, or a reply. Only IPv4 shows its header of 20 bytes."""
        data, sender = server.recvfrom(200)
        message = data if is_ipv6(place.address) else data[20:]
        token = message[8:]
        if message[0] in _ECHO_REQUESTS.values():
            self._arrived[token] = Fate(place, port, sender[0])
        elif message[0] in _ECHO_REPLIES and token in self._sent and self._sent[token].source == place:
            self._answered.add(token)

    def _read_answer(self, client: socket.socket, token: bytes) -> None:
        self._sockets.ignore(client)
        with suppress(OSError):  # The connection was refused, or the destination is unreachable.
            answer = client.recv(200)
            if self._protocol == "tcp":
                namespace, address, port, seen = answer.decode().split()
                self._arrived[token] = Fate(Place(namespace, address), int(port), seen)
            self._answered.add(token)


def _record(fates: Fates, packet: Packet, fate: Fate) -> None:
    """Record a fate, unless the packet returns to its sender or merely leads from outside to outside."""
    receiver = fate.receiver
    if receiver.namespace != packet.source.namespace and not (
        receiver.is_outside and packet.source.is_outside
    ):
        fates.setdefault(packet, set()).add(fate if receiver.is_outside else fate._replace(seen=""))
