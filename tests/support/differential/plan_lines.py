"""Judge the list of traffic that the daemon's plan shows to the user."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from tests.support.differential.generator import Document
from tests.support.differential.outside import OUTSIDE
from tests.support.differential.packets import Fate, Fates, Packet
from tests.support.differential.tally import Tally


def list_changed_fates(before: Fates, after: Fates) -> Iterator[tuple[bool, Packet, Fate]]:
    """Yield each fate that a packet gains, with True, and each that it loses, with False."""
    for gained, fates, others in ((True, after, before), (False, before, after)):
        for packet, fate in fates.items():
            if others.get(packet) != fate:
                yield gained, packet, fate


def judge_plan_lines(
    lines: Sequence[dict[str, Any]], document: Document, before: Fates, after: Fates, tally: Tally
) -> None:
    """Require a line for each change of the traffic with the outside, and some line for any other change."""

    def network_of(namespace: str) -> str:
        if namespace == OUTSIDE:
            return "outside"
        return document["nodes"][namespace]["interfaces"]["eth0"]["network"]

    shown = {(line["gained"], *line["networks"]) for line in lines}
    for gained, packet, fate in list_changed_fates(before, after):
        expected = (gained, network_of(packet.source.namespace), network_of(fate.receiver.namespace))
        is_shown = expected in shown if "outside" in expected else bool(shown)
        tally.judge("plan lines", is_shown, f"no line for {expected}: {packet}, {fate}")
