"""Detect NAT routers that have no free port for new connections, using the drop counters of the switches."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Address
from typing import NamedTuple

from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.model.document.nat import COLLISION_RULE, EXHAUSTED_RULE, MAX_POOL, pool_range
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.runtime.time_scale import scaled

EXHAUSTION_TIMEOUT = scaled(60.0)
"""A router is reported as out of NAT ports for this many seconds after its last dropped packet.

The period is long because clients back off, which leaves long gaps between drops.
"""


class ExhaustedRouter(NamedTuple):
    """A router with source NAT, with the details that a report about exhausted ports needs.

    `pool` is the NAT pool as written in the topology file. `source` is the 'file:line' of the router.
    """

    topology: str
    router: str
    pool: str
    source: str | None

    @property
    def owner(self) -> Owner:
        return Owner(self.topology, Section.ROUTERS.id(self.router))

    @property
    def text(self) -> str:
        """Describe the lack of NAT ports in one sentence, without a final full stop."""
        return (
            f"router {self.router} drops new outbound connections: either NAT pool {self.pool} has no free "
            "port for their destination, or the router has reached its connection limit"
        )

    @property
    def larger_pool(self) -> str:
        """Suggest a NAT pool of twice the current size, with at least 4 and at most MAX_POOL addresses."""
        first, last = pool_range(self.pool)
        doubled_size = 2 * (last - first + 1)
        size = min(max(4, doubled_size), MAX_POOL)
        return f"{IPv4Address(first)}-{IPv4Address(first + size - 1)}"

    @property
    def remedy(self) -> str:
        """Return advice on how to fix the shortage of NAT ports."""
        return (
            f"declare a larger NAT pool of unused addresses, for example 'nat: {self.larger_pool}'. If the "
            "router has reached its connection limit, run 'vswitchctl doctor' to see how to raise the limit"
        )


class _Drops(NamedTuple):
    """The packets that a router has dropped by `EXHAUSTED_RULE` and by `COLLISION_RULE`."""

    exhausted: int = 0
    collided: int = 0


class ExhaustedPorts:
    """Detects exhausted NAT ports by comparing drop counters between calls. The class is thread-safe.

    A ping is also dropped if two pings merely collide. The drops of such protocols therefore count
    only if `is_full` confirms that the router has no room for a connection.
    """

    def __init__(
        self, is_full: Callable[[Intent, Owner], bool], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._is_full = is_full
        self._clock = clock
        self._lock = threading.Lock()
        self._dropped: Mapping[Owner, _Drops] | None = None
        self._last_drop_times: dict[Owner, float] = {}
        self._pools: Mapping[Owner, str] = {}

    def __call__(
        self, intent: Intent, counts: Iterable[Mapping[int, tuple[int, int]]]
    ) -> tuple[ExhaustedRouter, ...]:
        """Return the routers that have recently dropped connections for lack of a free NAT port.

        `counts` has one mapping for each bridge, from flow cookies to (packets, bytes).
        """
        routers = {router.owner: router for router in source_nat_routers(intent)}
        bridge_counts = tuple(counts)
        dropped = {owner: _count_drops(owner, bridge_counts) for owner in routers}
        pools = {owner: router.pool for owner, router in routers.items()}
        now = self._clock()
        with self._lock:
            self._record_new_drops(intent, dropped, now)
            self._forget_outdated_drops(pools, now)
            return tuple(routers[owner] for owner in sorted(self._last_drop_times))

    def _record_new_drops(self, intent: Intent, dropped: Mapping[Owner, _Drops], now: float) -> None:
        # The first call only takes a baseline, so that old drops are not reported.
        if self._dropped is not None:
            for owner, drops in dropped.items():
                earlier = self._dropped.get(owner, _Drops())
                has_collided = drops.collided > earlier.collided
                if drops.exhausted > earlier.exhausted or (has_collided and self._is_full(intent, owner)):
                    self._last_drop_times[owner] = now
        self._dropped = dropped

    def _forget_outdated_drops(self, pools: Mapping[Owner, str], now: float) -> None:
        """Forget the drops that are too old, or whose router has since lost or changed its pool."""
        for owner, dropped_at in list(self._last_drop_times.items()):
            is_removed = owner not in pools
            has_new_pool = owner in self._pools and self._pools[owner] != pools.get(owner)
            if is_removed or has_new_pool or now - dropped_at >= EXHAUSTION_TIMEOUT:
                del self._last_drop_times[owner]
        self._pools = pools

    def drop_ages(self) -> dict[Owner, float]:
        """Map each router that is out of NAT ports to the seconds since its last observed packet drop."""
        now = self._clock()
        with self._lock:
            return {owner: now - moment for owner, moment in self._last_drop_times.items()}


def _count_drops(owner: Owner, bridge_counts: Sequence[Mapping[int, tuple[int, int]]]) -> _Drops:
    """Add up the packets that a router has dropped on all bridges because source NAT failed."""
    return _Drops(
        exhausted=_count_packets(cookie(owner, EXHAUSTED_RULE), bridge_counts),
        collided=_count_packets(cookie(owner, COLLISION_RULE), bridge_counts),
    )


def _count_packets(flow_cookie: int, bridge_counts: Iterable[Mapping[int, tuple[int, int]]]) -> int:
    total = 0
    for counters in bridge_counts:
        packets, _ = counters.get(flow_cookie, (0, 0))
        total += packets
    return total


def source_nat_routers(intent: Intent) -> Iterator[ExhaustedRouter]:
    """Yield every router that has source NAT, whether or not its ports are exhausted."""
    for name, stored in intent.items():
        for router, declared in stored.topology.routers.items():
            if declared.nat is not None:
                yield ExhaustedRouter(name, router, declared.nat, stored.source(Section.ROUTERS.id(router)))


def report_exhaustion(routers: Iterable[ExhaustedRouter]) -> Detection:
    """Create an event for each router that has run out of NAT ports.

    The health monitor separately reports these routers to `vswitchctl doctor`.
    """
    return Detection(events={("nat", router.topology, router.router): _event(router) for router in routers})


def _event(router: ExhaustedRouter) -> NewEvent:
    source_detail = {"source": router.source} if router.source else {}
    location = f" ({router.source})" if router.source else ""
    message = f"{router.text}{location}: {router.remedy}"
    return NewEvent(
        EventKind.NAT_EXHAUSTED,
        message,
        router.topology,
        Section.ROUTERS.id(router.router),
        {"nat": router.pool, **source_detail},
    )
