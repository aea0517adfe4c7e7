"""Snapshots of the port, flow and rule counters of a switch."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple


class PortCounts(NamedTuple):
    """The traffic counters of a port since it was opened. `rx` is traffic that entered the switch."""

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
    """A snapshot of the counters of one bridge.

    `ports` is indexed by OpenFlow port number. `flows` maps each table ID to its number of flows. `rules`
    holds the hit counters of the requested tables, indexed by flow cookie. `moment` is the monotonic time in
    seconds at which the reading finished.
    """

    ports: Mapping[int, PortCounts] = field(default_factory=dict)
    flows: Mapping[int, int] = field(default_factory=dict)
    rules: Mapping[int, tuple[int, int]] = field(default_factory=dict)
    moment: float = 0.0
