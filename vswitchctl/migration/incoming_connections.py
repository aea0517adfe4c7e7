"""Transfer conntrack entries from the source host of a live migration, so that connections survive it.

All of them while memory is still copied, and the difference after the handover. In a thread of its own:
neither their number nor a slow source host delays the handover.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable, Collection, Iterator, Set
from dataclasses import dataclass, field

from vswitchctl.cluster.peers import Peers
from vswitchctl.drivers.conntrack.select import REFRESH, fading, missing, unrenewed
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.conntrack.transfer import connection_table, request_connections
from vswitchctl.logs import about
from vswitchctl.migration.history import MigrationHistory, Transfer
from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import split_end
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import TRANSFERRED_ZONES
from vswitchctl.time_scale import scaled
from vswitchctl.worker import RETRY_SECONDS, Worker

LOG = logging.getLogger(__name__)

RENEWAL_SECONDS = 10.0
"""Interval of checks whether transferred connections have been renewed by their own packets."""

PREPARE_SECONDS = 10.0
"""Time after the daemon's start when the client of other hosts is made: until then it has more to do."""

GIVE_UP_SECONDS = scaled(30.0)
"""Timeout for the difference: by then UDP and ICMP entries have expired; TCP goes on by the first copy."""

_Key = tuple[str, str]
"""Topology and interface."""


@dataclass(slots=True)
class _IncomingInterface:
    """An interface with connections to be transferred from another host.

    end: its name. emptied: its zone is rid of entries from an earlier stay. reading: id of the last transfer.
    read: when that was, by time.monotonic(). fading: entries that expire in this datapath unless they are
    injected again. since: when they were first asked for in vain, with the guest here.
    """

    topology: str
    end: str
    source: str
    emptied: bool = False
    reading: str = ""
    read: float = -math.inf
    fading: tuple[Connection, ...] = ()
    since: float | None = None

    @property
    def owner(self) -> Owner:
        return Owner(self.topology, f"interfaces/{self.end}")


@dataclass(slots=True)
class ConnectionReceiver:
    """Thread-safe. done: called, by the thread, when `tell` has news."""

    read: Callable[[], Intent]
    loop: LoopHandle
    peers: Peers
    appctl: Unixctl
    _done: Callable[[], None] = lambda: None
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _guests: Collection[Guest] = ()
    _coming: dict[_Key, _IncomingInterface] = field(default_factory=dict)
    _seen: Set[Move] = frozenset()
    _took: list[Transfer] = field(default_factory=list)
    _renewed: set[int] = field(default_factory=set)
    _news: bool = False
    _began: float = field(default_factory=time.monotonic)
    _worker: Worker = field(init=False)

    def __post_init__(self) -> None:
        self._worker = Worker("copy the conntrack entries of VMs that migrate to this host", self._look)

    def start(self, done: Callable[[], None]) -> None:
        self._done = done
        self._worker.start()

    def close(self) -> None:
        """End after the step under way."""
        self._worker.close()

    def expect(self, guests: Collection[Guest], arrivals: Collection[Arrival]) -> None:
        """Before `arrivals` are reported: from then on, guests may be handed over, whatever fails here."""
        expected_keys, intent = {(arrival.topology, arrival.node) for arrival in arrivals}, self.read()
        moves = {move for guest in guests for move in guest.moves}
        unseen, self._seen = moves - self._seen, moves
        for guest in guests:
            source = guest.at
            if (guest.topology, guest.node) not in expected_keys:
                # A namespace has no `Arrival`: it is made once it was handed over.
                last = max(guest.moves, key=lambda move: move.number, default=None)
                if guest.domain or guest.at != self.loop.host or guest.ported or last not in unseen:
                    continue
                source = last.host
            for end, _ in _zones(intent.get(guest.topology), guest.node):
                with self._lock:
                    self._coming.setdefault(
                        (guest.topology, end), _IncomingInterface(guest.topology, end, source)
                    )

    def follow(self, guests: Collection[Guest]) -> None:
        """Pass the current state to the thread. Returns at once."""
        self._guests = guests
        self._worker.wake()

    def expected(self) -> Set[tuple[str, str]]:
        """Topology and node of guests with connections still to come."""
        with self._lock:
            return {(topology, split_end(end)[0]) for topology, end in self._coming}

    def tell(self, migrations: MigrationHistory) -> None:
        """Report what was transferred and renewed since the last call."""
        with self._lock:
            (took, self._took), (renewed, self._renewed) = (self._took, []), (self._renewed, set())
        for transfer in took:
            migrations.took(transfer)
        migrations.renewed(renewed)

    # -- the thread --------------------------------------------------------------------------------------

    @property
    def _transferred_zones(self) -> frozenset[int]:
        return self.loop.snapshot().fact(TRANSFERRED_ZONES)

    def _look(self) -> float | None:
        """See `Worker`."""
        try:
            answered = self._follow(self._guests)
            self._settle()
        finally:
            with self._lock:
                news, self._news = self._news, False
            if news:
                self._done()
        if not answered:
            return RETRY_SECONDS
        if self._coming or self._transferred_zones:
            return RENEWAL_SECONDS
        if time.monotonic() < self._began + PREPARE_SECONDS:
            return PREPARE_SECONDS
        self.peers.prepare()
        return None

    def _follow(self, guests: Collection[Guest]) -> bool:
        """Transfer what is due; returns whether every source host has answered."""
        intent, expected, answered = self.read(), self.expected(), True
        for guest in (one for one in guests if (one.topology, one.node) in expected):
            for end, zone in _zones(intent.get(guest.topology), guest.node):
                interface = self._coming.get((guest.topology, end))
                if interface is None:
                    continue
                # A new port gets an empty zone with it, which a reconcile pass has to have prepared.
                ported = guest.ported and self.loop.snapshot().has_zone(zone, interface.owner)
                is_local, over = ported and guest.at == self.loop.host, guest.state is GuestState.ABSENT
                if is_local or (ported and time.monotonic() - interface.read >= REFRESH):
                    replied = self._take(interface, zone, is_local)
                    answered &= replied
                    over |= is_local and (replied or _in_vain(interface))
                if over:
                    if guest.at != self.loop.host:  # it stays where it was
                        self._empty(interface, zone)
                    with self._lock:
                        del self._coming[guest.topology, end]
                        self._news = True
        return answered

    def _empty(self, interface: _IncomingInterface, zone: int) -> None:
        table = connection_table(self.loop, self.appctl)
        try:
            if table is not None:
                table.empty(zone)
        except VswitchctlError as error:  # it is emptied when the guest comes again
            LOG.warning(
                "the migration of interface '%s' to this host did not complete, and the conntrack entries "
                "that were copied for the interface cannot be deleted: %s",
                interface.end, error, extra=about(interface.owner),
            )  # fmt: skip

    def _take(self, interface: _IncomingInterface, zone: int, is_local: bool) -> bool:
        """Transfer an interface's connections; False where that fails."""
        self.loop.submit(TRANSFERRED_ZONES, self._transferred_zones | {zone})
        try:
            transfer = self._transfer(interface, zone, is_local)
        except VswitchctlError as error:
            LOG.warning(
                "cannot transfer the connections of interface '%s' from host %s: %s",
                interface.end, interface.source, error, extra=about(interface.owner),
            )  # fmt: skip
            return False
        if transfer is not None:
            with self._lock:
                self._took.append(transfer)
                self._news = True
            LOG.info(
                "transferred %d connections of interface '%s' from host %s, and failed to transfer %d "
                "connections",
                len(transfer.put.connections) - len(transfer.lost), interface.end, interface.source,
                len(transfer.lost) + sum(transfer.put.left.values()),
                extra=about(interface.owner),
            )  # fmt: skip
        return True

    def _transfer(self, interface: _IncomingInterface, zone: int, is_local: bool) -> Transfer | None:
        """None where there is no bridge yet. Raises Unreachable, NotFound, ApplyError."""
        began = time.monotonic()
        table = connection_table(self.loop, self.appctl)
        if table is None:
            return None
        if not interface.emptied:  # before the source host is asked: if it is slow, new ones must not end
            table.empty(zone)
            interface.emptied = True
        reading, put = request_connections(
            self.peers, interface.source, interface.topology, interface.end, interface.reading
        )
        table.end(zone, put.ended)
        reasons = table.inject(zone, put.connections)
        interface.fading = fading(interface.fading, put)
        if interface.reading and began - interface.read >= REFRESH:
            table.inject(zone, interface.fading)
        missing_connections = missing(put.connections, table.read(zone)) if put.connections else ()
        interface.reading, interface.read = reading.reading, time.monotonic()
        return Transfer(
            (interface.topology, split_end(interface.end)[0]), zone, put, missing_connections, reasons,
            whole=not reading.since, last=is_local, at=interface.read, seconds=interface.read - began,
        )  # fmt: skip

    def _settle(self) -> None:
        """Drop the renewal flows of zones in which every connection has been renewed."""
        table = connection_table(self.loop, self.appctl) if self._transferred_zones else None
        if table is None:
            return
        intent = self.read()
        waiting = {intent[name].zones.get(end) for name, end in self._coming if name in intent}
        renewed = {zone for zone in self._transferred_zones - waiting if not unrenewed(table.read(zone))}
        if renewed:
            self.loop.submit(TRANSFERRED_ZONES, self._transferred_zones - renewed)
            with self._lock:
                self._renewed |= renewed
                self._news = True


def _in_vain(interface: _IncomingInterface) -> bool:
    """Whether the source host has been asked for long enough since the guest is here."""
    now = time.monotonic()
    interface.since = interface.since or now
    if now - interface.since < GIVE_UP_SECONDS:
        return False
    LOG.warning(
        "the latest conntrack updates for interface '%s' are lost, because the source host %s does not reply",
        interface.end, interface.source, extra=about(interface.owner),
    )  # fmt: skip
    return True


def _zones(stored: Stored | None, node: str) -> Iterator[tuple[str, int]]:
    """(interface, conntrack zone) of those of a guest that have one."""
    zones = stored.zones.items() if stored is not None else ()
    return ((end, zone) for end, zone in zones if split_end(end)[0] == node)
