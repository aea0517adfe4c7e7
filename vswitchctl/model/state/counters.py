"""Counters of ports, flows and rules of a switch, as read at one moment. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple


class PortCounts(NamedTuple):
    """Counters of a port since it was opened, as the switch sees it: received is what came in by it."""

    rx_packets: int = 0
    tx_packets: int = 0
    rx_bytes: int = 0
    tx_bytes: int = 0
    rx_dropped: int = 0
    tx_dropped: int = 0
    rx_errors: int = 0
    tx_errors: int = 0


@dataclass(frozen=True, slots=True)
class BridgeCounts:
    """ports: by OpenFlow number. flows: table -> how many. rules: by cookie, of the tables asked for.

    moment: monotonic seconds at which the read was over.
    """

    ports: Mapping[int, PortCounts] = field(default_factory=dict)
    flows: Mapping[int, int] = field(default_factory=dict)
    rules: Mapping[int, tuple[int, int]] = field(default_factory=dict)
    moment: float = 0.0
