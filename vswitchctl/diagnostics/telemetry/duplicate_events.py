"""Record a duplicate MAC address, of a second machine that sends from a declared one, as a single event.

And loops outside, which show in the same way, BPDUs of spanning tree, and routers without free ports (NAT).
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping

from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.errors import RetryableError
from vswitchctl.features.lan.bpdus import BpduPort
from vswitchctl.features.lan.loops import REMEDY as REMEDY_OF_LOOPS
from vswitchctl.features.lan.loops import OutsideLoop, Seen, UplinkNetwork
from vswitchctl.features.nat.exhausted_ports import ExhaustedRouter
from vswitchctl.features.port_security.duplicate_macs import REMEDY, Duplicate
from vswitchctl.model.views.events import EventKind, FieldValue, NewEvent
from vswitchctl.reconcile.passes import Watcher
from vswitchctl.time_scale import scaled
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

LOOK_INTERVAL = scaled(10.0)
"""Seconds between two reads of the switches' tables of duplicates, bounded and mostly empty."""

FORGET_SECONDS = 600.0
"""Until one that was not seen again makes a new event: two clones take turns in a bridge's table."""


ANSWER_SECONDS = scaled(1.0)
"""Until a probe that was sent out by an uplink must have come back, if there is a loop."""


class DuplicateEvents(Worker, Watcher):
    """A `Watcher` only to be started and closed as the others are."""

    def __init__(
        self,
        find: Callable[[], Seen],
        probe: Callable[[frozenset[UplinkNetwork]], None],
        journal: Journal,
        instruments: Instruments,
    ) -> None:
        """find: raises RetryableError where a switch does not answer. probe: see `LoopProbes`."""
        super().__init__("checks for duplicate MAC addresses", self._look)
        self._instruments = instruments
        self._find = find
        self._probe = probe
        self._journal = journal
        self._known: dict[tuple[str, ...], float] = {}
        self._probed = frozenset[UplinkNetwork]()
        self._looped: dict[UplinkNetwork, OutsideLoop] = {}

    def _look(self) -> float:
        """See `Worker`. A loop and a second machine show the same at first, so uplinks are probed before."""
        try:
            seen = self._find()
        except RetryableError as error:  # an event of its own, and a finding
            LOG.debug("cannot check for duplicate MAC addresses: %s", error)
            return LOOK_INTERVAL
        if seen.suspects - self._probed:
            self._probed |= seen.suspects
            self._probe(seen.suspects)
            return ANSWER_SECONDS
        self._probed = frozenset()
        self._tell_loops({one.place: one for one in seen.loops})
        self._tell(
            {
                ("mac", one.seen.topology, one.end, one.seen.bridge, one.seen.port): _duplicate_event(one)
                for one in seen.duplicates
            }
            | {("bpdu", one.topology, one.entity, one.bridge): _of_bpdu(one) for one in seen.bpdus}
            | {("nat", one.topology, one.router): _of_router(one) for one in seen.exhausted}
        )
        return LOOK_INTERVAL

    def _tell(self, found: Mapping[tuple[str, ...], NewEvent]) -> None:
        now = time.monotonic()
        self._journal.record_all(one for key, one in found.items() if key not in self._known)
        kept = {key: seen for key, seen in self._known.items() if now - seen < FORGET_SECONDS}
        self._known = kept | dict.fromkeys(found, now)

    def _tell_loops(self, found: dict[UplinkNetwork, OutsideLoop]) -> None:
        for place in sorted(found.keys() - self._looped.keys()):
            text = f"{found[place].text}: {REMEDY_OF_LOOPS}"
            self._tell_loop(EventKind.LOOP_FOUND, place, text)
        for place in sorted(self._looped.keys() - found.keys()):
            text = f"network '{place.network}' no longer has a loop through the uplink 'nodes/{place.uplink}'"
            self._tell_loop(EventKind.LOOP_ENDED, place, text)
        self._looped = found

    def _tell_loop(self, kind: EventKind, place: UplinkNetwork, text: str) -> None:
        found = kind is EventKind.LOOP_FOUND
        self._instruments.looped(place.topology, place.uplink, place.network, found)
        fields: dict[str, FieldValue] = {"network": place.network, "bridge": place.bridge}
        self._journal.record(NewEvent(kind, text, place.topology, f"nodes/{place.uplink}", fields))


def _of_bpdu(one: BpduPort) -> NewEvent:
    return NewEvent(
        EventKind.BPDU_SEEN, one.text, one.topology, one.entity, {"bridge": one.bridge, "port": one.behind}
    )


def _of_router(one: ExhaustedRouter) -> NewEvent:
    line = {"source": one.source} if one.source else {}
    message = f"{one.text}{f' ({one.source})' if one.source else ''}: {one.remedy}"
    return NewEvent(
        EventKind.NAT_EXHAUSTED, message, one.topology, f"routers/{one.router}", {"nat": one.pool, **line}
    )


def _duplicate_event(duplicate: Duplicate) -> NewEvent:
    entry = duplicate.seen
    return NewEvent(
        EventKind.MAC_DUPLICATE, f"{duplicate.text}: {REMEDY}", entry.topology, f"interfaces/{duplicate.end}",
        {"mac": entry.mac, "network": entry.network, "bridge": entry.bridge, "port": entry.device},
    )  # fmt: skip
