"""Compare the fates of the packets before and after a change, which may renumber an endpoint."""

from collections.abc import Iterator
from typing import NamedTuple

from tests.support.differential.addresses import HOST_ADDRESSES
from tests.support.differential.draft import Document
from tests.support.differential.layout import (
    INTERNET,
    SECOND_NETWORK,
    Place,
    find_router,
    is_ipv6,
    is_primary,
    is_within,
)
from tests.support.differential.packets import Fate, Fates, Packet


class Version(NamedTuple):
    """A topology with the fates of its packets."""

    document: Document
    fates: Fates


class Path(NamedTuple):
    """A packet with its receiver. The IP version stands for a primary address, so that it may change.

    `dialled` is the destination of a packet that NAT redirects, and is otherwise empty.
    """

    source: Place
    dialled: str
    port: int
    receiver: Place
    inner_port: int


class Change(NamedTuple):
    """A path that is gained in the new version, or lost from the old one, with its packet in that version."""

    gained: bool
    path: Path
    packet: Packet
    receiver: Place


def find_path(document: Document, packet: Packet, receiver: Place, inner_port: int) -> Path:
    def generalize(place: Place) -> Place:
        if place.is_outside or not is_primary(document, place):
            return place
        return Place(place.namespace, "IPv6" if is_ipv6(place.address) else "IPv4")

    dialled = "" if packet.destination == receiver.address else packet.destination
    return Path(generalize(packet.source), dialled, packet.port, generalize(receiver), inner_port)


def _name_outer_address(document: Document, packet: Packet, fate: Fate) -> str:
    """Return the address that the outside sees of an endpoint, if it is not the dialled one or its own.

    As in the product's output, a pool stands for each of its addresses, and a transit subnet for the host's.
    """
    if fate.seen in HOST_ADDRESSES:
        return _name_transit(document, packet.source)
    if packet.destination in HOST_ADDRESSES and packet.source.namespace in (INTERNET, SECOND_NETWORK):
        return _name_transit(document, fate.receiver)
    if not fate.seen or fate.seen == packet.source.address:
        return ""
    pools = [router["nat"] for router in document["routers"].values() if "nat" in router]
    return next((pool for pool in pools if is_within(fate.seen, pool)), fate.seen)


def _name_transit(document: Document, place: Place) -> str:
    return str(find_router(document, place.namespace).get("transit", "the default transit"))


def _list_paths(version: Version) -> dict[tuple[Path, str], tuple[Packet, Place]]:
    paths = {}
    for packet, fates in version.fates.items():
        for fate in fates:
            path = find_path(version.document, packet, fate.receiver, fate.port)
            paths[path, _name_outer_address(version.document, packet, fate)] = packet, fate.receiver
    return paths


def list_changes(old: Version, new: Version) -> Iterator[Change]:
    before = _list_paths(old)
    after = _list_paths(new)
    for gained, paths, others in ((True, after, before), (False, before, after)):
        for path, seen in paths.keys() - others.keys():
            yield Change(gained, path, *paths[path, seen])
