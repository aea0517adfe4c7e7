"""Coordinate live migration on this host: reports to other hosts, connections, announcement, history.

A thread re-evaluates the state at each change in libvirt, the database or the switch, by the rules of
`migration/state_machine.py`. Another one transfers connections: `migration/incoming_connections.py`.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterator, Mapping, Set
from dataclasses import dataclass, field

from vswitchctl.drivers.conntrack.select import REFRESH
from vswitchctl.errors import Unreachable
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.memo import same
from vswitchctl.migration.arrived_vms import ArrivedVms
from vswitchctl.migration.departed_vms import MEASURED_SECONDS
from vswitchctl.migration.history import MigrationHistory, port_flows
from vswitchctl.migration.incoming_connections import ConnectionReceiver
from vswitchctl.migration.lost_hosts import LostHosts
from vswitchctl.migration.namespaces import namespaces
from vswitchctl.migration.state_machine import Guest, desired_reports
from vswitchctl.migration.vm_states import Machines
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.time_scale import scaled
from vswitchctl.worker import Worker

SEND_SECONDS = scaled(10.0)
"""Timeout for the database to take a handover that a caller waits for."""

_Keys = Set[tuple[str, str]]
"""Topology and node of guests."""


@dataclass(slots=True)
class MigrationCoordinator(Watcher):
    """Thread-safe: `wake`, `send`, `aborted`, `close`."""

    host: str
    store: IntentDatabase
    loop: LoopHandle
    migrations: MigrationHistory
    arrived_vms: ArrivedVms
    arriving: ConnectionReceiver
    lost_hosts: LostHosts
    _handed: threading.Condition = field(default_factory=threading.Condition)
    _sent: dict[tuple[str, str], str] = field(default_factory=dict)
    _machines: Machines = field(init=False)
    _worker: Worker = field(init=False)

    def __post_init__(self) -> None:
        self._machines = Machines(self.host)
        self._worker = Worker("checks of migrating VMs", self._look)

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
                raise Unreachable("the intent database does not reply", "try again")

    def aborted(self, migration: str) -> None:
        """An operator aborted a migration from this host: see `MigrationHistory.aborted`. Returns at once."""
        self.migrations.aborted(migration)
        self.wake()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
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
        coming = self.arriving.expected() | self.migrations.under_way()
        machines = self.lost_hosts.mark_lost(self._guests(moves, arrivals, coming))
        guests = [*machines, *self._namespaces(moves, sent, coming)]
        self.migrations.begin(guests)
        self._ask_incoming(guests)
        now = desired_reports(self.host, guests)
        self.arriving.expect(guests, now.arrivals)
        self.migrations.announced(self.arrived_vms.announce_new(guests, self.store.read()))
        if guests or any(move.host == self.host for some in (moves, arrivals) for move in some):
            self.store.report_guests(now.moves, now.arrivals)
        with self._handed:
            for key in sent.keys() & self._sent.keys():
                del self._sent[key]
            self._handed.notify_all()
        self.arriving.follow(guests)
        expected = self.arriving.expected()
        self.arriving.tell(self.migrations)
        self.migrations.update(guests, now.moves, expected, self._flows)
        if self.migrations.waiting or self.lost_hosts.waiting:
            return MEASURED_SECONDS
        return REFRESH if self.arrived_vms.waiting else None

    def _guests(self, moves: Collection[Move], arrivals: Collection[Arrival], coming: _Keys) -> list[Guest]:
        """VMs of topologies with several hosts, this one among them."""
        observed = ObservedDomains() if self.loop.domains is None else self.loop.domains.read()
        last = self.loop.snapshot().last_pass
        ports = {} if last.ovs is None else last.ovs.ofports
        documents, desired = self.store.documents(), last.desired.ovs.ports
        return self._machines.guests(documents, observed, desired, ports, moves, arrivals, coming)

    def _ask_incoming(self, guests: Collection[Guest]) -> None:
        """Learn early which guests of other hosts start here as they come: there is much to prepare."""
        if self.loop.domains is None:
            return
        starting = {one.name: one for one in self.loop.domains.read().domains if one.starting}
        starting |= {one.uuid: one for one in starting.values()}
        for guest in guests if starting else ():
            if guest.at != self.host and guest.domain in starting:
                self.loop.domains.ask_incoming(starting[guest.domain])

    def _namespaces(
        self, moves: Collection[Move], sent: Mapping[tuple[str, str], str], coming: _Keys
    ) -> Iterator[Guest]:
        if not (moves or sent or coming):
            return iter(())
        last = self.loop.snapshot().last_pass
        ports = {} if last.ovs is None else last.ovs.ofports
        made = {spec.owner for key, spec in last.desired.ovs.ports.items() if key in ports}
        return namespaces(self.host, sent, moves, coming, self.store.documents(), self.store.read(), made)

    def _flows(self, guest: Guest) -> int:
        """Number of flows for its ports."""
        last = self.loop.snapshot().last_pass
        topology = self.store.read()[guest.topology].topology
        return port_flows(topology, guest.node, last.desired.flows.values())


def _ports(done: Pass) -> tuple[object, ...]:
    """Those that are there, and those that are to be: the same objects as long as nothing changes."""
    return done.ovs and done.ovs.ofports, done.desired.ovs.ports
