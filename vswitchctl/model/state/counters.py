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

    - `ports` maps each OpenFlow port number to the port's traffic counters.
    - `flows` maps each table ID to the number of flows in the table.
    - `rules` maps flow cookies to hit counters, for the tables that the caller requested.
    - `moment` is the time at which the snapshot was completed, in seconds on the monotonic clock.
    """

    ports: Mapping[int, PortCounts] = field(default_factory=dict)
    flows: Mapping[int, int] = field(default_factory=dict)
    rules: Mapping[int, tuple[int, int]] = field(default_factory=dict)
    moment: float = 0.0
