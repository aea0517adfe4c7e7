"""RARP announcements of MACs that enter a physical LAN by another uplink than before.

Physical switches send to the uplink where they saw a MAC last. After a change of the relay, or once an uplink
is back, its host takes no more frames for that MAC: a silent machine would get none until it ages out there.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from openflow_apps.switching.l2 import copies_to
from openflow_apps.switching.learning import rarp_announcement
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.features.routing.announcements import ANNOUNCE_INTERVAL, ANNOUNCEMENTS
from vswitchctl.memo import same
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import SEPARATE, Uplink, link_name
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.topology.graph.paths import Wires, entries, wires
from vswitchctl.worker import Worker

NO_WIRES = Wires({}, (), (), {}, {}, frozenset())
"""Those of a topology where no uplinks can share a LAN: it costs nothing here."""


class Entry(NamedTuple):
    """An uplink by which a network's frames from a switch enter a physical LAN."""

    network: str
    switch: str
    uplink: str


class LanEntries:
    """All entries of a topology. Pure."""

    def __init__(self, stored: Stored) -> None:
        topology = self._topology = stored.topology
        self.stored = stored
        uplinks = (node for node in topology.nodes.values() if isinstance(node, Uplink))
        shared = any(uplink.lan != SEPARATE for uplink in uplinks)
        self._links = wires(topology, stored.failed) if shared else NO_WIRES
        self.found = frozenset(self._find())

    def _find(self) -> Iterator[Entry]:
        for network in self._links.lans:
            for switch, uplinks in entries(self._topology, network, self._links).items():
                yield from (Entry(network, switch, uplink) for uplink in uplinks)

    def is_of(self, stored: Stored) -> bool:
        """Whether nothing that decides on entries has changed since."""
        before, now = (
            (one.topology.nodes, one.topology.links, one.topology.networks) for one in (self.stored, stored)
        )
        return same(before, now) and self.stored.failed == stored.failed

    def moved(self, former: LanEntries) -> list[Entry]:
        """Entries of switches that had others before."""
        had = {entry[:2] for entry in former.found}
        return sorted(entry for entry in self.found - former.found if entry[:2] in had)

    def macs(self, entry: Entry) -> Iterator[int]:
        """The declared MACs on the entry's switch."""
        for end, switch in self._links.attached[entry.network].items():
            if switch == entry.switch and self._topology.interface(end) is not None:
                yield mac_number(self._topology.endpoint_mac(end))

    def owners(self) -> dict[str, Owner]:
        """Uplink -> the owner of its port: its link."""
        return {
            end: Owner(self._topology.name, f"links/{link_name(link)}")
            for link in self._topology.links
            for end in link.ends
            if isinstance(self._topology.nodes.get(end), Uplink)
        }


class LanEntryAnnouncer(Worker, Watcher):
    """Announces by the uplinks of this host, after a pass that changed something. Thread-safe."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle) -> None:
        super().__init__("announcements to physical LANs", self._look)
        self._read = read
        self._loop = loop
        self._known: dict[str, LanEntries] = {}
        self._dues: list[tuple[float, str, list[Entry]]] = []

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        if after.changes:
            self.wake()

    def _look(self) -> float | None:
        """The worker's task: send what is due; returns seconds until the next turn. Raises Unreachable."""
        intent, now = self._read(), time.monotonic()
        for name, stored in intent.items():
            known = self._known.get(name)
            if known is None or not known.is_of(stored):
                fresh = self._known[name] = LanEntries(stored)
                moved = [] if known is None else fresh.moved(known)
                times = [now + number * ANNOUNCE_INTERVAL for number in range(ANNOUNCEMENTS)]
                self._dues += [(due, name, moved) for due in times if moved]
        for name in self._known.keys() - intent.keys():
            del self._known[name]
        for due, name, moved in self._dues:
            if due <= now and name in self._known:
                self._announce(self._known[name], moved)
        self._dues = [one for one in self._dues if one[0] > now]
        return min((due - now for due, _, _ in self._dues), default=None)

    def _announce(self, known: LanEntries, moved: Collection[Entry]) -> None:
        """Announce what still enters there, by uplinks that are ports of this host's bridges."""
        last = self._loop.snapshot().last_pass
        numbers = {} if last.ovs is None else last.ovs.ofports
        ports = {spec.owner: key for key, spec in last.desired.ovs.ports.items() if key in numbers}
        owners = known.owners()
        for entry in known.found.intersection(moved):
            key, tag = ports.get(owners[entry.uplink]), known.stored.tags.get(entry.network)
            if key is None or tag is None:
                continue
            frames = map(rarp_announcement, known.macs(entry))
            copies = (copy for frame in frames for copy in copies_to([numbers[key]], tag, frame))
            self._loop.at(key.bridge).openflow.send_frames(key.bridge, copies)
