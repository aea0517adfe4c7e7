"""Coordinate live migration on this host: reports to other hosts, connections, announcement, history.

A thread re-evaluates the state at each change in libvirt, the database or the switch, by the rules of
`migration/state_machine.py`. Another one transfers connections: `migration/incoming.py`.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

from vswitchctl.drivers.conntrack.select import REFRESH
from vswitchctl.errors import Unreachable
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.memo import same
from vswitchctl.migration.announce import Announcer
from vswitchctl.migration.departed import MEASURED_SECONDS
from vswitchctl.migration.history import MigrationHistory, port_flows
from vswitchctl.migration.incoming import ConnectionReceiver
from vswitchctl.migration.lost_hosts import Holders
from vswitchctl.migration.namespaces import namespaces
from vswitchctl.migration.state_machine import Guest, GuestState, desired_reports
from vswitchctl.model.domains import Domain, ObservedDomains
from vswitchctl.model.moves import Arrival, Move
from vswitchctl.model.placement import placement
from vswitchctl.model.topology import Vm
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.passes import Doings, Pass, Watcher
from vswitchctl.time_scale import scaled
from vswitchctl.topology.current_hosts import base_of
from vswitchctl.worker import Worker

SEND_SECONDS = scaled(10.0)
"""Timeout for the database to take a handover that a caller waits for."""


@dataclass(slots=True)
class MigrationCoordinator(Watcher):
    """Thread-safe: `wake`, `send`, `aborted`, `close`."""

    host: str
    store: IntentDatabase
    loop: Loop
    migrations: MigrationHistory
    announcer: Announcer
    arriving: ConnectionReceiver
    holders: Holders
    _handed: threading.Condition = field(default_factory=threading.Condition)
    _sent: dict[tuple[str, str], str] = field(default_factory=dict)
    _worker: Worker = field(init=False)

    def __post_init__(self) -> None:
        self._worker = Worker("guests on their way", self._look)

    def start(self) -> None:
        self.arriving.start(self.wake)
        self._worker.start()

    def wake(self) -> None:
        """Something may have changed. Returns at once."""
        self._worker.wake()

    def send(self, topology: str, node: str, to: str) -> None:
        """Hand a namespace of this host over to another host. Raises Unreachable."""
        key = topology, node
        with self._handed:
            self._sent[key] = to
            self.wake()
            if not self._handed.wait_for(lambda: key not in self._sent, SEND_SECONDS):
                del self._sent[key]
                raise Unreachable("the intent database does not answer", "try it again")

    def aborted(self, migration: str) -> None:
        """An operator aborted a migration from this host: see `MigrationHistory.aborted`. Returns at once."""
        self.migrations.aborted(migration)
        self.wake()

    def passed(self, before: Pass, after: Pass, doings: Doings) -> None:
        """A reconcile pass may have made the port of an incoming guest."""
        if after.changes or not same(_ports(before), _ports(after)):
            self.wake()

    def close(self) -> None:
        """End after the step under way."""
        self._worker.close()
        self.arriving.close()

    def _look(self) -> float | None:
        """See `Worker`."""
        with self._handed:
            sent = dict(self._sent)
        moves, arrivals = self.store.guests_on_their_way()
        guests = [*self.holders.look(self._guests(moves, arrivals)), *self._namespaces(moves, sent)]
        self.migrations.begin(guests)
        self._ask_incoming(guests)
        now = desired_reports(self.host, guests)
        self.arriving.expect(guests, now.arrivals)
        self.migrations.announced(self.announcer.look(guests, self.store.read()))
        if guests or any(move.host == self.host for some in (moves, arrivals) for move in some):
            self.store.report_guests(now.moves, now.arrivals)
        with self._handed:
            for key in sent.keys() & self._sent.keys():
                del self._sent[key]
            self._handed.notify_all()
        self.arriving.follow(guests)
        expected = self.arriving.expected()
        self.arriving.tell(self.migrations)
        self.migrations.look(guests, now.moves, expected, self._flows)
        if self.migrations.waiting or self.holders.waiting:
            return MEASURED_SECONDS
        return REFRESH if self.announcer.waiting else None

    def _guests(self, moves: Collection[Move], arrivals: Collection[Arrival]) -> Iterator[Guest]:
        """VMs of topologies with several hosts, this one among them."""
        observed = ObservedDomains() if self.loop.domains is None else self.loop.domains.read()
        domains = _by_name(observed.domains)
        last, _ = self.loop.current()
        ports = {} if last.ovs is None else last.ovs.ofports
        vifs = {
            (spec.vif.domain, spec.vif.attached_mac): key
            for key, spec in last.desired.ovs.ports.items()
            if spec.vif
        }
        for name, topology in self.store.documents().items():
            if self.host not in topology.hosts:
                continue
            hosts = placement(topology)
            for node, guest in topology.nodes.items():
                if not isinstance(guest, Vm) or not guest.interfaces:
                    continue
                yield Guest(
                    name, node, hosts.get(node, ""), base_of(topology, node),
                    state=_state(domains.get(guest.domain), observed.silent),
                    ported=all(vifs.get((guest.domain, mac)) in ports for mac in guest.nics),
                    moves=tuple(entry for entry in moves if (entry.topology, entry.node) == (name, node)),
                    arrivals=tuple(a for a in arrivals if (a.topology, a.node) == (name, node)),
                    domain=guest.domain,
                )  # fmt: skip

    def _ask_incoming(self, guests: Collection[Guest]) -> None:
        """Learn early which guests of other hosts start here as they come: there is much to prepare."""
        if self.loop.domains is None:
            return
        starting = {one.name: one for one in self.loop.domains.read().domains if one.starting}
        starting |= {one.uuid: one for one in starting.values()}
        for guest in guests if starting else ():
            if guest.at != self.host and guest.domain in starting:
                self.loop.domains.ask_incoming(starting[guest.domain])

    def _namespaces(self, moves: Collection[Move], sent: Mapping[tuple[str, str], str]) -> Iterator[Guest]:
        coming = self.arriving.expected() | self.migrations.under_way()
        if not (moves or sent or coming):
            return iter(())
        last, _ = self.loop.current()
        ports = {} if last.ovs is None else last.ovs.ofports
        made = {spec.owner for key, spec in last.desired.ovs.ports.items() if key in ports}
        return namespaces(self.host, sent, moves, coming, self.store.documents(), self.store.read(), made)

    def _flows(self, guest: Guest) -> int:
        """Number of flows for its ports."""
        last, _ = self.loop.current()
        topology = self.store.read()[guest.topology].topology
        return port_flows(topology, guest.node, last.desired.flows.values())


def _ports(done: Pass) -> tuple[object, ...]:
    """Those that are there, and those that are to be: the same objects as long as nothing changes."""
    return done.ovs and done.ovs.ofports, done.desired.ovs.ports


def _by_name(domains: Collection[Domain]) -> dict[str, Domain]:
    """Domains by name and by UUID."""
    return {name: domain for domain in domains for name in (domain.name, domain.uuid)}


def _state(domain: Domain | None, silent: Collection[str]) -> GuestState:
    """silent: URIs of libvirt daemons that do not answer."""
    if silent if domain is None else domain.uri in silent:
        return GuestState.UNKNOWN
    if domain is None or not domain.active or domain.starting:
        return GuestState.ABSENT
    return {"in": GuestState.COMING, "out": GuestState.LEAVING, "": GuestState.RUNNING}[domain.migration]
