"""Send packets that open no connection: forged, tagged, broadcast and link-local ones, and twin pings."""

import socket
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from random import Random
from typing import NamedTuple

from tests.support.differential.addresses import CLIENTS
from tests.support.differential.assertion_answers import Asker
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.layout import (
    INTERNET,
    OFFICE,
    OUTSIDE,
    Place,
    is_ipv6,
    list_nat_addresses,
    list_places,
)
from tests.support.differential.packets import QUIET_SECONDS, build_ping
from tests.support.differential.sockets import Sockets
from tests.support.differential.tally import Tally
from tests.support.traffic import frames
from vswitchctl.runtime.time_scale import scaled

_PORT = 22
_SOURCE_PORT = 32900
_TAGS = (100, 101, 102)
_ALL_NODES = ("33:33:00:00:00:01", "ff02::1")


class Stray(NamedTuple):
    """A datagram that has arrived. The sender and the receiver are namespaces."""

    kind: str
    sender: str
    receiver: str


def send_strays(document: Document, random: Random) -> set[Stray]:
    arrived = set[Stray]()
    ipv4_places = [place for place in list_places(document) if not is_ipv6(place.address)]
    destinations = [*(place.address for place in ipv4_places), *list_nat_addresses(document)]
    senders = {place.namespace: place for place in ipv4_places}
    with Sockets() as sockets:
        for namespace in senders:
            (server,) = sockets.open(Place(namespace, "::"), "udp", [_PORT])
            sockets.watch(server, partial(_receive, server, namespace, arrived))
        for namespace, place in senders.items():
            forged = (random.choice(ipv4_places).address, place.address.rpartition(".")[0] + ".100")
            for address in forged:
                (client,) = sockets.open(Place(namespace, address), "udp", [_SOURCE_PORT])
                for destination in destinations:
                    with suppress(OSError):  # The sender may have no route.
                        client.sendto(f"forged {namespace}".encode(), (destination, _PORT))
            device = {INTERNET: "trunk", OFFICE: "office"}.get(namespace, "eth0")
            if namespace in (INTERNET, OFFICE, *list_interfaces(document)):
                raw = sockets.enter_context(frames.packet_socket(namespace, device))
                for frame in _list_frames(place, raw.getsockname()[4].hex(":")):
                    raw.send(frame)
            sockets.handle_events(0)
        sockets.handle_events(scaled(QUIET_SECONDS))
    return arrived


def _list_frames(place: Place, mac: str) -> Iterator[bytes]:
    def build_datagram(kind: str) -> bytes:
        return frames.udp(_SOURCE_PORT, _PORT, f"{kind} {place.namespace}".encode())

    def build_broadcast(kind: str) -> bytes:
        addresses = (place.address, "255.255.255.255")
        return frames.ipv4(mac, frames.BROADCAST, *addresses, socket.IPPROTO_UDP, build_datagram(kind))

    yield build_broadcast("broadcast")
    untagged = build_broadcast("tagged")
    for tag in _TAGS:  # IEEE 802.1Q puts its EtherType and the tag behind the two MAC addresses.
        yield untagged[:12] + b"\x81\x00" + tag.to_bytes(2) + untagged[12:]
    group_mac, group = _ALL_NODES
    yield frames.udp6(mac, group_mac, "fe80::1234:5678:9abc:def0", group, build_datagram("link-local"))


def _receive(server: socket.socket, receiver: str, arrived: set[Stray]) -> None:
    kind, _, sender = server.recv(200).decode(errors="replace").partition(" ")
    if sender and sender != receiver and not (sender in OUTSIDE and receiver in OUTSIDE):
        arrived.add(Stray(kind, sender, receiver))


def judge_strays(asker: Asker, strays: set[Stray], tally: Tally) -> None:
    def select(namespace: str) -> Document:
        return {"outside": True} if namespace in OUTSIDE else {"interface": f"{namespace}:eth0"}

    for stray in strays:
        keys = {
            "from": select(stray.sender),
            "to": select(stray.receiver),
            "protocol": "udp",
            "ports": [_PORT],
        }
        tally.judge("never", asker.ask("never", keys) != "holds", f"holds although {stray} arrives")
        tally.counts[f"{stray.kind} packets"] += 1


def send_twin_pings(document: Document) -> None:
    """Let all endpoints ping one client with the same identifier, which NAT may have to keep apart."""
    with Sockets() as sockets:
        for place in list_places(document):
            if not place.is_outside and not is_ipv6(place.address):
                (client,) = sockets.open(place, "icmp", [0])
                with suppress(OSError):  # The sender may have no route.
                    client.sendto(build_ping(place, 0, b"twin"), (CLIENTS[0], 0))
