"""Snapshots of the port, flow and rule counters of a switch."""

from collections import deque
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


CounterKey = str | tuple[str, int]
"""The name of a device, or a bridge with a flow cookie or a meter ID."""


class FinalCount(NamedTuple):
    """The last values of a counter, at a monotonic time. Unless `ends`, its device may continue to count."""

    key: CounterKey
    values: tuple[int, ...]
    moment: float
    ends: bool = True


class FinalCounts(deque[FinalCount]):
    """A queue that stays bounded even if it is never read."""

    is_wanted = False
    """Until this is set, no port is read just for this queue."""

    def __init__(self) -> None:
        super().__init__(maxlen=65536)


@dataclass(frozen=True, slots=True)
class BridgeCounts:
    """A snapshot of the counters of one bridge.

    - `ports` maps each OpenFlow port number to the port's traffic counters.
    - `flows` maps each table ID to the number of flows in the table.
    - `rules` maps flow cookies to hit counters, for the tables that the caller requested. The metrics
      add the drops or the count of each meter under its ID, which is never a cookie of vswitchctl.
    - `moment` is the time at which the snapshot was begun, in seconds on the monotonic clock.
    """

    ports: Mapping[int, PortCounts] = field(default_factory=dict)
    flows: Mapping[int, int] = field(default_factory=dict)
    rules: Mapping[int, tuple[int, int]] = field(default_factory=dict)
    moment: float = 0.0
