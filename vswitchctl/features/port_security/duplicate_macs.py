"""Duplicate MAC addresses: a second machine (a clone) on another port or uplink sends from a declared MAC.

Switches note such frames: the bridge of the declared machine among the MACs that it learns
(`openflow_apps/switching/learning.py`), and a checked port's bridge among those that it refused
(`openflow_apps/port_security/app.py`). Answers go to the declared machine, so the other one is cut off.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import NamedTuple

from vswitchctl.diagnostics.health.fault_detectors import FaultKey
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.connections import MacView
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.topology.graph.paths import wires

CHECK = "doubled"
REMEDY = "give the second device a different MAC address"


class Duplicate(NamedTuple):
    """end: the declared interface. seen: where frames of the second machine come in."""

    end: str
    seen: MacView
    source: str | None

    @property
    def text(self) -> str:
        """A sentence without its full stop."""
        seen = self.seen
        since = datetime.now(UTC) - timedelta(seconds=seen.age or 0.0)
        return (
            f"MAC address {seen.mac} belongs to {seen.topology}/interfaces/{self.end}, but a second device "
            f"in network '{seen.network}' has used the same address since {since:%Y-%m-%d %H:%M:%S} UTC. "
            f"The second device is behind '{seen.port}' (port {seen.device} of bridge {seen.bridge}) and "
            "receives no replies"
        )


def duplicates(views: Iterable[MacView], intent: Intent) -> Iterator[Duplicate]:
    """views: of MACs that were learned or refused."""

    @cache
    def places(topology: str) -> dict[tuple[str, str], tuple[str, str]]:
        """(network, MAC) -> interface, and the bridge that it is linked to."""
        if topology not in intent:  # destroyed since its switches were asked
            return {}
        found = intent[topology].topology
        attached = wires(found).attached
        return {
            (interface.network, found.endpoint_mac(end)): (end, attached[interface.network].get(end, ""))
            for end, interface in found.endpoints().items()
        }

    for view in views:
        end, bridge = places(view.topology).get((view.network, view.mac), ("", ""))
        # Elsewhere, a declared MAC was learned before it was declared, or moved there.
        if end and view.port != end and (view.kind == "refused" or view.bridge == bridge):
            yield Duplicate(end, view, intent[view.topology].source(f"interfaces/{end}"))


def findings(duplicates: Iterable[Duplicate], others: Iterable[FindingView]) -> Iterator[FindingView]:
    """Findings for `doctor`. others: those that may name some already."""
    known_macs = " ".join(finding.found for finding in others if finding.check == CHECK)
    for duplicate in duplicates:
        if duplicate.seen.mac not in known_macs:
            yield FindingView(
                area="switch", check=CHECK, level="warning", found=duplicate.text, remedy=REMEDY,
                topology=duplicate.seen.topology, entity=f"interfaces/{duplicate.end}",
                source=duplicate.source,
            )  # fmt: skip


def duplicate_events(duplicates: Iterable[Duplicate]) -> dict[FaultKey, NewEvent]:
    """Return one event for each port on which a second device uses the MAC address of an interface."""
    return {
        ("mac", duplicate.seen.topology, duplicate.end, duplicate.seen.bridge, duplicate.seen.port): _event(
            duplicate
        )
        for duplicate in duplicates
    }


def _event(duplicate: Duplicate) -> NewEvent:
    entry = duplicate.seen
    return NewEvent(
        EventKind.MAC_DUPLICATE, f"{duplicate.text}: {REMEDY}", entry.topology, f"interfaces/{duplicate.end}",
        {"mac": entry.mac, "network": entry.network, "bridge": entry.bridge, "port": entry.device},
    )  # fmt: skip
