"""Read the current traffic of a host from conntrack and from the flow cache of the datapath.

Neither source needs additional flows or rules with `log`. A host does no work until a client sends a request.
"""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from vswitchctl.diagnostics.tracing.live_drops import MAX_TIME_SHARE
from vswitchctl.diagnostics.traffic.attribution import Attribution
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.connections import ConnectionQuery, ConnectionView
from vswitchctl.model.views.trace import DroppedPacket
from vswitchctl.model.views.traffic import HostTraffic, ObservedTraffic
from vswitchctl.runtime.memo import Latest

MAX_ALLOWED_ROWS = 200
"""A host reports at most this many kinds of allowed traffic for each topology."""

MIN_READ_INTERVAL = 1.0
"""All requests within this many seconds share one reading of the switch."""

MAX_GAPLESS_INTERVAL = 8.0
"""With a longer interval, a drop can expire from the flow cache between two readings."""


def _attributions(intent: Intent) -> dict[str, Attribution]:
    return {name: Attribution(stored) for name, stored in intent.items()}


def _ranked(counts: Counter[ObservedTraffic]) -> list[ObservedTraffic]:
    return [row.model_copy(update={"count": count}) for row, count in counts.most_common()]


class TrafficService:
    """Lists the current traffic of this host. The class is thread-safe."""

    def __init__(
        self,
        read_intent: Callable[[], Intent],
        read_connections: Callable[[ConnectionQuery], Iterable[ConnectionView]],
        read_drops: Callable[[], tuple[Sequence[DroppedPacket], int]],
    ) -> None:
        """Create the service. `read_drops` returns the recent drops and the number of unexplained drops."""
        self._read_intent = read_intent
        self._read_connections = read_connections
        self._read_drops = read_drops
        self._attributions = Latest(_attributions)
        self._lock = threading.Lock()
        self._cached = HostTraffic()
        self._next_read_time = 0.0

    def current(self, topology: str | None = None) -> HostTraffic:
        """Return the traffic of one topology, or of all topologies."""
        with self._lock:
            began = time.monotonic()
            if began >= self._next_read_time:
                self._cached = self._read()
                # A dump occupies the main thread of ovs-vswitchd, so a slow dump is repeated less often.
                interval = max(MIN_READ_INTERVAL, (time.monotonic() - began) / MAX_TIME_SHARE)
                self._next_read_time = began + interval
                if interval > MAX_GAPLESS_INTERVAL:
                    gap = f"the switch is busy, so its traffic is read only every {interval:.0f} seconds"
                    self._cached = self._cached.model_copy(update={"gaps": (*self._cached.gaps, gap)})
            rows = tuple(row for row in self._cached.traffic if topology in (None, row.topology))
            return HostTraffic(traffic=rows, gaps=self._cached.gaps)

    def _read(self) -> HostTraffic:
        attributions = self._attributions(self._read_intent())
        rows: list[ObservedTraffic] = []
        gaps = []
        for noun, read in (("dropped", self._dropped), ("allowed", self._allowed)):
            try:
                listed, omitted = read(attributions)
            except (UserError, Unreachable) as error:
                gaps.append(f"the {noun} traffic cannot be listed: {error.message}")
                continue
            rows += listed
            if omitted:
                gaps.append(f"only the most frequent kinds of {noun} traffic are listed ({omitted} omitted)")
        return HostTraffic(traffic=tuple(rows), gaps=tuple(gaps))

    def _dropped(self, attributions: dict[str, Attribution]) -> tuple[list[ObservedTraffic], int]:
        drops, omitted = self._read_drops()
        counts = Counter[ObservedTraffic]()
        for drop in drops:
            if drop.topology in attributions:
                counts[attributions[drop.topology].of_drop(drop)] += drop.packets
        return _ranked(counts), omitted

    def _allowed(self, attributions: dict[str, Attribution]) -> tuple[list[ObservedTraffic], int]:
        counts = Counter(
            attributions[connection.topology].of_connection(connection)
            for connection in self._read_connections(ConnectionQuery())
            if connection.topology in attributions and not connection.denied
        )
        rows = []
        ranks = Counter[str]()
        for row in _ranked(counts):
            ranks[row.topology] += 1
            if ranks[row.topology] <= MAX_ALLOWED_ROWS:
                rows.append(row)
        return rows, len(counts) - len(rows)
