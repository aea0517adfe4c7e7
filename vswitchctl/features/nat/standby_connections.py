"""A copy of translated connections (source NAT, port forwards) at the host that would take over.

One host of a physical LAN translates by the pools of routers. The next one in line copies its conntrack
entries every few seconds, as for a live migration, so that connections go on when that host fails. A host
that is back copies them once, from the one that it takes over from.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from vswitchctl.cluster.peers import Peers
from vswitchctl.drivers.conntrack.select import REFRESH, missing, select_transferable, updated
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.conntrack.transfer import connection_table, request_connections
from vswitchctl.features.nat.hosts import SharedRouter, host_to_copy, shared_routers
from vswitchctl.logs import about
from vswitchctl.memo import Latest
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.plurals import counted
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.worker import RETRY_SECONDS, Worker

LOG = logging.getLogger(__name__)

INTERVAL = 5.0
"""Seconds between copies: connections that are younger are lost with their host."""

TCP_REFRESH_INTERVAL = 60.0
"""The copies of TCP connections are written again at this interval. The active host sends only changes, so a
copy would otherwise expire after a day, or be lost for good when ovs-vswitchd restarts."""


class _Copy(NamedTuple):
    """The connections of a router, as last copied from the host `source`."""

    source: str
    reading: str = ""
    connections: tuple[Connection, ...] = ()
    refresh_at: float = 0.0
    tcp_refresh_at: float = 0.0


class NatStandby(Worker, Watcher):
    """Thread-safe."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, peers: Peers, appctl: Unixctl) -> None:
        super().__init__("copy NAT connections to the standby host", self._look)
        self._read = read
        self._loop = loop
        self._peers = peers
        self._appctl = appctl
        self._routers: dict[str, Latest[tuple[SharedRouter, ...]]] = {}
        self._copies: dict[Owner, _Copy] = {}
        self._translating: frozenset[Owner] = frozenset()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        was, now = ((one.desired.answered, one.ovs and one.ovs.heard) for one in (before, after))
        if after.changes or was != now:
            self.wake()

    def _look(self) -> float | None:
        """See `Worker`."""
        last = self._loop.snapshot().last_pass
        heard = frozenset[int]().union(*(last.ovs.heard.values() if last.ovs else ()))
        settled, retries, follows = set[Owner](), False, False
        for owner, zone, router in tuple(self._shared()):
            here = last.desired.answers_for(owner.topology, router.network)
            # Its own copy is of the host that failed; the next one in line may have an old one.
            taken = here and owner not in self._translating and owner not in self._copies
            source = ""
            if taken or not here:
                source = host_to_copy(router.order, self._loop.host, heard, taken=taken)
            done = not source or self._copy(owner, zone, router, source)
            if here:
                self._copies.pop(owner, None)
                retries |= not done
                # A host that has just started does not hear yet the one that it takes over from.
                if done and (source or not taken or router.order[-1].host == self._loop.host):
                    settled.add(owner)
            follows |= bool(source) and not here
        self._translating = frozenset(settled)
        if retries:
            return RETRY_SECONDS
        return INTERVAL if follows else None

    def _shared(self) -> Iterator[tuple[Owner, int, SharedRouter]]:
        """Routers with their conntrack zones."""
        intent = self._read()
        self._routers = {name: self._routers.get(name) or Latest(shared_routers) for name in intent}
        for name, stored in intent.items():
            for router in self._routers[name](stored.topology):
                entity = f"routers/{router.name}"
                if entity in stored.zones:
                    yield Owner(name, entity), stored.zones[entity], router

    def _copy(self, owner: Owner, zone: int, router: SharedRouter, source: str) -> bool:
        """Whether it was copied."""
        table, known = connection_table(self._loop, self._appctl), self._copies.get(owner)
        if table is None:
            return False
        if known is None or known.source != source:
            known = _Copy(source)
        try:
            self._copies[owner] = self._transfer(table, owner, zone, known, router.floating)
        except VswitchctlError as error:
            if known.reading or owner not in self._copies:
                LOG.warning(
                    "cannot copy the NAT connections from host %s: %s",
                    source,
                    error,
                    extra=about(owner),
                )
            self._copies[owner] = _Copy(source)
            return False
        return True

    def _transfer(
        self, table: Conntrack, owner: Owner, zone: int, known: _Copy, without: Collection[str]
    ) -> _Copy:
        """without: outer addresses that are left out. Raises Unreachable, NotFound, ApplyError."""
        reading, put = request_connections(
            self._peers, known.source, owner.topology, owner.entity, known.reading
        )
        put = put._replace(
            connections=tuple(one for one in put.connections if outer_address(one) not in without),
            ended=tuple(one for one in put.ended if outer_address(one) not in without),
        )
        table.end(zone, put.ended)
        create(table, zone, put.connections)
        connections = updated(known.connections if reading.since else (), put)
        return _refresh(table, owner, zone, known._replace(reading=reading.reading, connections=connections))


def _refresh(table: Conntrack, owner: Owner, zone: int, copy: _Copy) -> _Copy:
    """Restart the timeouts of the copied connections that are due, and create those that are missing."""
    now = time.monotonic()
    if now >= copy.tcp_refresh_at:
        for reason, count in table.inject(zone, copy.connections).items():
            LOG.warning(
                "%s of host %s cannot be copied to this host, and would not survive a failover (%s)",
                *(counted(count, "NAT connection"), copy.source, reason),
                extra=about(owner),
            )
        return copy._replace(refresh_at=now + REFRESH, tcp_refresh_at=now + TCP_REFRESH_INTERVAL)
    if now >= copy.refresh_at:
        table.inject(zone, [connection for connection in copy.connections if connection.protocol != "tcp"])
        return copy._replace(refresh_at=now + REFRESH)
    return copy


def outer_address(connection: Connection) -> str:
    """The address that the peer sees."""
    return connection.original.destination if "dst" in connection.translated else connection.reply.destination


def create(table: Conntrack, zone: int, connections: Collection[Connection]) -> None:
    """Create those that a zone lacks, and remove entries that share an end with them.

    Packets that came before their entry have made one, perhaps in the wrong direction.
    """
    lines = table.read(zone) if connections else frozenset[str]()
    wanted = missing(connections, lines)
    if wanted:
        ends = {(one.protocol, end) for one in wanted for end in (one.original, one.reply)}
        present = select_transferable(lines).connections
        table.end(
            zone,
            [
                one
                for one in present
                if not ends.isdisjoint(((one.protocol, one.original), (one.protocol, one.reply)))
            ],
        )
        table.inject(zone, wanted)
