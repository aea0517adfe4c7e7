"""Copy NAT connections between gateway hosts, so that the connections survive a failover.

The first standby host copies the active host's conntrack entries every few seconds. When a failed host
recovers and becomes active again, it copies the entries back.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from vswitchctl.cluster.peers import Peers
from vswitchctl.drivers.conntrack.select import (
    REFRESH_INTERVAL,
    apply_change,
    find_missing_connections,
    select_transferable,
)
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import ApplyError, VswitchctlError
from vswitchctl.features.conntrack.transfer import connection_table, request_connections
from vswitchctl.features.lan.shared_routers import (
    SharedRouter,
    find_source_host,
    shared_routers,
)
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.runtime.logs import about
from vswitchctl.runtime.worker import RETRY_SECONDS, Worker
from vswitchctl.text.plurals import counted
from vswitchctl.topology.queries.number_holders import holder_of

LOG = logging.getLogger(__name__)

COPY_INTERVAL = 5.0
"""NAT connections are copied at this interval, in seconds. A failover loses any newer connections."""

TCP_REFRESH_INTERVAL = 60.0
"""The interval in seconds at which a standby NAT host refreshes its copied TCP connections.

Without a refresh, conntrack would lose the copies after a day or when ovs-vswitchd restarts.
"""


class _Copy(NamedTuple):
    """A snapshot of one router's NAT connections, copied from another host (`source`)."""

    source: str
    reading: str = ""
    connections: tuple[Connection, ...] = ()
    refresh_at: float = 0.0
    tcp_refresh_at: float = 0.0


class NatStandby(Worker, Watcher):
    """A thread-safe worker that copies NAT connections from the active gateway host to this host."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, peers: Peers, appctl: Unixctl) -> None:
        super().__init__("copy NAT connections to the standby host", self.copy_if_due)
        self._read = read
        self._loop = loop
        self._peers = peers
        self._appctl = appctl
        self._copies: dict[Owner, _Copy] = {}
        self._zones: dict[Owner, tuple[int, Holder]] = {}
        self._translating: frozenset[Owner] = frozenset()
        self._interruptions = deque[Owner]()
        """The networks whose gateway has stopped here, even if it is back when the worker looks."""
        self._last_inputs: tuple[object, ...] = ()
        self._next_copy = 0.0
        self._has_failed_copy = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker if the configuration, the gateway role or the set of live hosts has changed."""
        old_state = before.desired.answered, before.ovs and before.ovs.heard
        new_state = after.desired.answered, after.ovs and after.ovs.heard
        interrupted = _interrupted_gateways(before, after)
        self._interruptions.extend(interrupted)
        if after.changes or interrupted or old_state != new_state:
            self.wake()

    def copy_if_due(self) -> float | None:
        """Copy the NAT connections if `COPY_INTERVAL` has elapsed, or if a router or gateway has changed.

        Other topology changes do not trigger copying, because copying costs one request for each router.
        Return the seconds until the next run, or None if no run is scheduled.
        """
        last_pass = self._loop.snapshot().last_pass
        heartbeats = last_pass.ovs and last_pass.ovs.heard
        inputs = tuple(self._list_shared_routers()), last_pass.desired.answered, heartbeats
        is_unchanged = inputs == self._last_inputs and not self._interruptions
        remaining = self._next_copy - time.monotonic()
        if is_unchanged and remaining > 0:
            return remaining
        interval = self._look()
        self._last_inputs = inputs if interval == COPY_INTERVAL and not self._has_failed_copy else ()
        self._next_copy = time.monotonic() + COPY_INTERVAL
        return interval

    def _look(self) -> float | None:
        """Copy the NAT connections that this host needs. Return the seconds until the next run, or None."""
        interrupted = {self._interruptions.popleft() for _ in range(len(self._interruptions))}
        last_pass = self._loop.snapshot().last_pass
        heartbeats = frozenset[int]().union(*(last_pass.ovs.heard.values() if last_pass.ovs else ()))
        settled = set[Owner]()
        needs_retry = False
        is_standby = False
        self._has_failed_copy = False
        routers = tuple(self._list_shared_routers())
        self._forget_former_holders({holder.owner: (zone, holder) for holder, zone, _ in routers})
        for holder, zone, router in routers:
            owner = holder.owner
            is_active = last_pass.desired.answers_for(owner.topology, router.network)
            is_interrupted = Owner(owner.topology, Section.NETWORKS.id(router.network)) in interrupted
            is_translating = owner in self._translating and not is_interrupted
            # On a failover, keep any local copy of the connections, as a peer's copy may be older.
            is_taking_over = is_active and not is_translating and owner not in self._copies
            source = ""
            if is_taking_over or not is_active:
                source = find_source_host(router.order, self._loop.host, heartbeats, taken=is_taking_over)
            done = not source or self._copy_router(holder, zone, router, source)
            self._has_failed_copy |= not done
            if is_active:
                self._copies.pop(owner, None)
                needs_retry |= not done
                # A failover is complete once the NAT connections have been copied from a peer.
                # The lowest-priority host has no peer to copy from, so its failover completes at once.
                if done and (source or not is_taking_over or router.order[-1].host == self._loop.host):
                    settled.add(owner)
            is_standby |= bool(source) and not is_active
        self._translating = frozenset(settled)
        if needs_retry:
            return RETRY_SECONDS
        return COPY_INTERVAL if is_standby else None

    def _forget_former_holders(self, zones: dict[Owner, tuple[int, Holder]]) -> None:
        """Drop the copies of each router that has lost its zone, because a refresh would restore them."""
        for owner, (zone, former) in self._zones.items():
            new_zone, holder = zones.get(owner, (None, former))
            if new_zone != zone or not holder.continues(former):
                self._copies.pop(owner, None)
        self._zones = zones

    def _list_shared_routers(self) -> Iterator[tuple[Holder, int, SharedRouter]]:
        """Yield (holder, conntrack zone, router) for each NAT router that can fail over."""
        for stored in self._read().values():
            for router in shared_routers(stored.topology):
                entity = Section.ROUTERS.id(router.name)
                if entity in stored.zones:
                    yield holder_of(stored.topology, entity), stored.zones[entity], router

    def _copy_router(self, holder: Holder, zone: int, router: SharedRouter, source: str) -> bool:
        """Copy the NAT connections of a router from the host `source`, and return True on success."""
        owner = holder.owner
        table = connection_table(self._loop, self._appctl)
        last_copy = self._copies.get(owner)
        if table is None:
            return False
        if last_copy is None or last_copy.source != source:
            last_copy = _Copy(source)
        try:
            self._copies[owner] = self._transfer(table, holder, zone, last_copy, router.floating)
        except VswitchctlError as error:
            if last_copy.reading or owner not in self._copies:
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
        self, table: Conntrack, holder: Holder, zone: int, known: _Copy, without: Collection[str]
    ) -> _Copy:
        """Copy a router's changed connections from another host into the local conntrack table.

        Skip connections whose outside address is in `without`. Failures raise Unreachable, NotFound or
        ApplyError.
        """
        reading, changes = request_connections(self._peers, known.source, holder, known.reading)
        if not self._loop.snapshot().holders.has_zone(zone, holder):
            raise ApplyError(f"conntrack zone {zone} of this host is not ready for the router yet")
        changes = changes._replace(
            connections=tuple(
                connection for connection in changes.connections if outer_address(connection) not in without
            ),
            ended=tuple(
                connection for connection in changes.ended if outer_address(connection) not in without
            ),
        )
        table.end(zone, changes.ended)
        create_missing_connections(table, zone, changes.connections)
        connections = apply_change(known.connections if reading.since else (), changes)
        return _refresh(
            table, holder.owner, zone, known._replace(reading=reading.reading, connections=connections)
        )


def _interrupted_gateways(before: Pass, after: Pass) -> set[Owner]:
    """Return the gateways that a pass has given up, or whose uplink was down, so that a standby took over."""
    answered = before.desired.answered
    if not answered or before.ovs is None:
        return set()
    down = {(key.bridge, before.ovs.ofports.get(key)) for key in before.ovs.down}
    remaining = {gateway.owner for gateway in after.desired.answered}
    return {
        gateway.owner
        for gateway in answered
        if gateway.owner not in remaining or (gateway.bridge, gateway.ofport) in down
    }


def _refresh(table: Conntrack, owner: Owner, zone: int, copy: _Copy) -> _Copy:
    """Periodically write the copied NAT connections to conntrack again, so that they do not expire.

    This also restores entries that conntrack has lost.
    """
    now = time.monotonic()
    if now >= copy.tcp_refresh_at:
        for reason, count in table.inject(zone, copy.connections).items():
            LOG.warning(
                "%s of host %s cannot be copied to this host, and would not survive a failover (%s)",
                counted(count, "NAT connection"),
                copy.source,
                reason,
                extra=about(owner),
            )
        return copy._replace(refresh_at=now + REFRESH_INTERVAL, tcp_refresh_at=now + TCP_REFRESH_INTERVAL)
    if now >= copy.refresh_at:
        table.inject(zone, [connection for connection in copy.connections if connection.protocol != "tcp"])
        return copy._replace(refresh_at=now + REFRESH_INTERVAL)
    return copy


def outer_address(connection: Connection) -> str:
    """Return the outside address of a NAT connection, which is the address that the remote peer sees."""
    return connection.original.destination if "dst" in connection.translated else connection.reply.destination


def create_missing_connections(table: Conntrack, zone: int, connections: Collection[Connection]) -> None:
    """Add another host's connections to a conntrack zone, replacing conflicting local entries.

    A local entry exists if a packet arrived before its connection was copied. That entry may have the wrong
    direction.
    """
    lines = table.read(zone) if connections else frozenset[str]()
    wanted = find_missing_connections(connections, lines)
    if wanted:
        ends = {(entry.protocol, end) for entry in wanted for end in (entry.original, entry.reply)}
        present = select_transferable(lines).connections
        conflicting = [
            entry
            for entry in present
            if (entry.protocol, entry.original) in ends or (entry.protocol, entry.reply) in ends
        ]
        table.end(zone, conflicting)
        table.inject(zone, wanted)
