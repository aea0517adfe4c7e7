"""Routers that find no free port for new connections (NAT), by what their switches drop."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from ipaddress import IPv4Address
from typing import NamedTuple

from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.model.document.nat import EXHAUSTED_RULE, MAX_POOL, pool_range
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.time_scale import scaled

EXHAUSTION_TIMEOUT = scaled(60.0)
"""Seconds after its last drop for which a router counts as exhausted: clients try again ever later."""


class ExhaustedRouter(NamedTuple):
    """pool: its addresses, as the file has them. source: 'file:line' of the router."""

    topology: str
    router: str
    pool: str
    source: str | None

    @property
    def owner(self) -> Owner:
        return Owner(self.topology, f"routers/{self.router}")

    @property
    def text(self) -> str:
        """A sentence without its full stop."""
        return (
            f"router {self.router} drops new outbound connections: either NAT pool {self.pool} has no free "
            "port for their destination, or the router has reached its connection limit"
        )

    @property
    def larger_pool(self) -> str:
        """A pool of four addresses, or of twice as many addresses as the router has."""
        first, last = pool_range(self.pool)
        end = first + min(max(4, 2 * (last - first + 1)), MAX_POOL) - 1
        return f"{IPv4Address(first)}-{IPv4Address(end)}"

    @property
    def remedy(self) -> str:
        """The remedy as a clause of an event's message."""
        return (
            f"declare a larger NAT pool of unused addresses, for example 'nat: {self.larger_pool}'. If the "
            "router has reached its connection limit, run 'vswitchctl doctor' to see how to raise the limit"
        )


class ExhaustedPorts:
    """Compares what was dropped with what had been at the last call. Thread-safe."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._dropped: Mapping[Owner, int] | None = None
        self._since: dict[Owner, float] = {}
        self._pools: Mapping[Owner, str] = {}

    def __call__(
        self, intent: Intent, counts: Iterable[Mapping[int, tuple[int, int]]]
    ) -> tuple[ExhaustedRouter, ...]:
        """The routers without a free port now. counts: (packets, bytes) by cookie, of each bridge."""
        routers = {router.owner: router for router in source_nat_routers(intent)}
        marks = {owner: cookie(owner, EXHAUSTED_RULE) for owner in routers}
        of_bridges = tuple(counts)
        dropped = {
            owner: sum(one.get(mark, (0, 0))[0] for one in of_bridges) for owner, mark in marks.items()
        }
        now = self._clock()
        with self._lock:
            # What was counted before this daemon looked may be long ago.
            before = dropped if self._dropped is None else self._dropped
            self._since |= {owner: now for owner, count in dropped.items() if count > before.get(owner, 0)}
            # Ignore the drops that happened before the router's pool was changed.
            pools = {owner: router.pool for owner, router in routers.items()}
            self._since = {
                owner: moment
                for owner, moment in self._since.items()
                if owner in pools
                and self._pools.get(owner, pools[owner]) == pools[owner]
                and now - moment < EXHAUSTION_TIMEOUT
            }
            self._dropped, self._pools = dropped, pools
            return tuple(routers[owner] for owner in sorted(self._since))

    def drop_ages(self) -> dict[Owner, float]:
        """Return the seconds since the last drop was noticed, for each router that counts as exhausted."""
        now = self._clock()
        with self._lock:
            return {owner: now - moment for owner, moment in self._since.items()}


def source_nat_routers(intent: Intent) -> Iterator[ExhaustedRouter]:
    """Every router with source NAT, as if it were exhausted."""
    for name, stored in intent.items():
        for router, declared in stored.topology.routers.items():
            if declared.nat is not None:
                yield ExhaustedRouter(name, router, declared.nat, stored.source(f"routers/{router}"))


def report_exhaustion(routers: Iterable[ExhaustedRouter]) -> Detection:
    """Return an event for each router. `doctor` gets the same faults from the health monitor."""
    return Detection(events={("nat", router.topology, router.router): _event(router) for router in routers})


def _event(router: ExhaustedRouter) -> NewEvent:
    line = {"source": router.source} if router.source else {}
    message = f"{router.text}{f' ({router.source})' if router.source else ''}: {router.remedy}"
    return NewEvent(
        EventKind.NAT_EXHAUSTED,
        message,
        router.topology,
        f"routers/{router.router}",
        {"nat": router.pool, **line},
    )
