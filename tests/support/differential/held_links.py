"""Judge `validate --failures` and `link down` by the packets that a held link loses."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product

import httpx

from tests.support.differential.changes import Version, list_changes
from tests.support.differential.draft import Document
from tests.support.differential.layout import OFFICE, Place, list_networks_before
from tests.support.differential.packets import Fate, Fates, Packet
from tests.support.differential.tally import Tally


def name_link(link: Document) -> str:
    name = "--".join(link["ends"])
    return f"{name}#{link['number']}" if "number" in link else name


@contextmanager
def held(http: httpx.Client, link: Document) -> Iterator[list[str]]:
    """Hold a link down, and yield the networks that the product says are split."""
    path = f"/links/random/{'/'.join(link['ends'])}/hold"
    number = {"number": link.get("number", 1)}
    hold = http.put(path, params={**number, "allow_split": True}).raise_for_status().json()
    yield hold["splits"]
    http.delete(path, params=number).raise_for_status()


class WeakPoint:
    """What `validate --failures` says about the failure of one link."""

    def __init__(self, failures: Document, link: Document, working: Version) -> None:
        self._name = name_link(link)
        self._working = working
        self._omits_office = any(line.endswith("these networks: office") for line in failures["not_judged"])
        self._separated = set[frozenset[str]]()
        self._cut_off = set[tuple[str, str]]()
        for point in failures["weak_points"]:
            if point["name"] != self._name:
                continue
            for separation in point["separates"]:
                self._separated.update(map(frozenset, product(separation["endpoints"], separation["peers"])))
            for loss in point["cuts_off"]:
                self._cut_off.update((end, loss["network"]) for end in loss["endpoints"])

    def _is_separated(self, packet: Packet, fate: Fate) -> bool:
        return frozenset(map(_name_end, (packet.source, fate.receiver))) in self._separated

    def _is_not_judged(self, packet: Packet, fate: Fate) -> bool:
        """Check for a packet of the office that leaves by another uplink, if such packets are left out."""
        ends = (packet.source, fate.receiver)
        if not self._omits_office or all(end.namespace != OFFICE for end in ends):
            return False
        return all(end.is_outside for end in ends) or packet.destination != fate.receiver.address

    def _may_lose(self, packet: Packet, fate: Fate) -> bool:
        """Check for a separation, or for a lost exit that the packet may need."""
        ends = (packet.source, fate.receiver)
        networks = [network for end in ends for network in list_networks_before(self._working.document, end)]
        lost = {network for name, network in self._cut_off if name in map(_name_end, ends)}
        is_direct = not networks and packet.destination == fate.receiver.address
        needs_exit = bool(lost) and not (is_direct and ":" not in packet.destination)
        return self._is_separated(packet, fate) or needs_exit or self._is_not_judged(packet, fate)

    def list_waiting(self, fates: Fates) -> set[Place]:
        """Return the senders that lack an answer which should have survived."""
        waiting = set()
        for packet, some in self._working.fates.items():
            if any(not self._may_lose(packet, fate) for fate in some - fates.get(packet, set())):
                waiting.add(packet.source)
        return waiting

    def judge(self, fates: Fates, splits: list[str], tally: Tally) -> None:
        for packet, some in self._working.fates.items():
            for fate in some:
                survives = fate in fates.get(packet, ())
                is_right = not self._is_separated(packet, fate) if survives else self._may_lose(packet, fate)
                outcome = "survives" if survives else "is lost"
                tally.judge("failures", is_right, f"{packet} to {fate} {outcome} without {self._name}")
        changes = list(list_changes(self._working, Version(self._working.document, fates)))
        tally.judge("link down", bool(splits) or not changes, f"{self._name} changes {changes[:1]}")
        tally.counts["held links"] += 1
        tally.counts["held links with a loss"] += bool(changes)


def _name_end(place: Place) -> str:
    return f"{place.namespace}:eth0"
