"""Loops outside: frames that this host sends out by an uplink come back. Pure.

The first sign is a declared MAC of a bridge that is learned behind an uplink, too. A second machine with that
MAC, such as a clone, gives the same. So the daemon sends a frame from a MAC that nothing else has: if the
switch learns that behind an uplink, there is a loop. Without a sign nothing is sent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.fault_detectors import Detection, LastingFault
from vswitchctl.diagnostics.telemetry.metric_families import UPLINK_LOOPS
from vswitchctl.features.port_security.duplicate_macs import Duplicate, duplicate_events, duplicates
from vswitchctl.features.port_security.duplicate_macs import findings as duplicate_findings
from vswitchctl.model.document.derived_macs import probe_mac
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.model.views.connections import MacView
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.events import EventKind, FieldValue, NewEvent
from vswitchctl.time_scale import scaled

PROBE_INTERVAL: Final = scaled(10.0)
"""Seconds between two probes of an uplink, as long as there are signs of a loop."""

MAX_EVIDENCE_AGE: Final = 2.5 * PROBE_INTERVAL
"""A sign or probe that was seen so many seconds ago is of a loop that may be gone."""


class UplinkNetwork(NamedTuple):
    """An uplink, in one of its networks, on a bridge of this host."""

    topology: str
    network: str
    bridge: str
    uplink: str
    ofport: int


class OutsideLoop(NamedTuple):
    """place: where the host's own frames come in. source: 'file:line' of the uplink."""

    place: UplinkNetwork
    source: str | None

    @property
    def text(self) -> str:
        """A sentence without its full stop."""
        return (
            f"the LAN behind uplink nodes/{self.place.uplink} has a loop: frames that this host sends in "
            f"network '{self.place.network}' come back through the uplink"
        )


REMEDY: Final = (
    "find the redundant links between the physical switches, and enable spanning tree on those ports. "
    "Until then, set 'storm' on the uplink to limit the incoming traffic (see docs/how-to/limit-rates.md "
    "in the manual)"
)


def suspects(found: Iterable[Duplicate], intent: Intent) -> frozenset[UplinkNetwork]:
    """Uplinks by which a MAC of this host has come in lately."""
    return frozenset(
        place
        for one in found
        if (place := _place(one.seen, intent)) is not None and (one.seen.age or 0.0) < MAX_EVIDENCE_AGE
    )


def loops(views: Iterable[MacView], intent: Intent, host: str) -> Iterator[OutsideLoop]:
    """views: of learned MACs, the probes among them."""
    for view in views:
        place = _place(view, intent)
        if (
            place is not None
            and view.mac == probe_mac(view.topology, host)
            and (view.age or 0.0) < MAX_EVIDENCE_AGE
        ):
            yield OutsideLoop(place, intent[view.topology].source(f"nodes/{view.port}"))


def _place(view: MacView, intent: Intent) -> UplinkNetwork | None:
    topology: Topology | None = None if view.topology not in intent else intent[view.topology].topology
    if topology is None or not isinstance(topology.nodes.get(view.port), Uplink) or view.ofport is None:
        return None
    return UplinkNetwork(view.topology, view.network, view.bridge, view.port, view.ofport)


class MacFaults(NamedTuple):
    """The faults that the MAC tables show. `duplicates` has only the duplicates that no loop explains."""

    duplicates: tuple[Duplicate, ...]
    loops: tuple[OutsideLoop, ...]
    suspects: frozenset[UplinkNetwork]


def find_mac_faults(
    learned: Sequence[MacView], refused: Sequence[MacView], intent: Intent, host: str
) -> MacFaults:
    """Distinguish loops from devices that use a duplicate MAC address."""
    found = tuple(duplicates((*learned, *refused), intent))
    looped = tuple(loops(learned, intent, host))
    places = {one.place for one in looped}
    left = tuple(one for one in found if _place(one.seen, intent) not in places)
    return MacFaults(left, looped, suspects(found, intent))


def findings(found: Iterable[OutsideLoop]) -> Iterator[FindingView]:
    """Findings for `doctor`."""
    for one in found:
        yield FindingView(
            area="switch", check="loops", level="error", found=one.text, remedy=REMEDY,
            topology=one.place.topology, entity=f"nodes/{one.place.uplink}", source=one.source,
        )  # fmt: skip


def report_mac_faults(faults: MacFaults, probe: Callable[[frozenset[UplinkNetwork]], None]) -> Detection:
    """Return the events and the results of `doctor`. `probe` sends a loop probe through each uplink."""
    return Detection(
        events=duplicate_events(faults.duplicates),
        lasting_faults={("loop", *loop.place): _lasting_fault(loop) for loop in faults.loops},
        findings=lambda others: (*duplicate_findings(faults.duplicates, others), *findings(faults.loops)),
        suspects=faults.suspects,
        probe=partial(probe, faults.suspects),
    )


def _lasting_fault(loop: OutsideLoop) -> LastingFault:
    place, entity = loop.place, f"nodes/{loop.place.uplink}"
    fields: dict[str, FieldValue] = {"network": place.network, "bridge": place.bridge}
    end_text = f"network '{place.network}' no longer has a loop through the uplink '{entity}'"
    return LastingFault(
        start_event=NewEvent(EventKind.LOOP_FOUND, f"{loop.text}: {REMEDY}", place.topology, entity, fields),
        end_event=NewEvent(EventKind.LOOP_ENDED, end_text, place.topology, entity, fields),
        gauge=UPLINK_LOOPS.name,
        labels=(place.topology, entity, place.network),
    )
