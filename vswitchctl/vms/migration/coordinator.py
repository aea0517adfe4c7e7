"""Coordinate the live migrations to and from this host.

A thread runs the migration state machine after each change in libvirt, the database or the switch. The thread
then informs the other hosts, sends RARP for VMs that have arrived, and updates the migration history. A
second thread copies the conntrack entries (see `vms/migration/incoming_connections.py`).
"""

import threading
from collections.abc import Collection, Iterator, Mapping, Set
from dataclasses import dataclass, field

from vswitchctl.compiler.cache import SameObjects
from vswitchctl.drivers.conntrack.select import REFRESH_INTERVAL
from vswitchctl.errors import Unreachable
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import PREDICTED_TOPOLOGIES
from vswitchctl.runtime.memo import same
from vswitchctl.runtime.priority import urgent
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker
from vswitchctl.vms.migration.arrived_vms import ArrivedVms
from vswitchctl.vms.migration.departed_vms import MEASURED_SECONDS
from vswitchctl.vms.migration.history import MigrationHistory, count_port_flows
from vswitchctl.vms.migration.incoming_connections import ConnectionReceiver
from vswitchctl.vms.migration.namespaces import migrating_namespaces
from vswitchctl.vms.migration.state_machine import Guest, desired_reports, expected_moves
from vswitchctl.vms.migration.vm_states import VmStateReader

HANDOVER_TIMEOUT = scaled(10.0)
"""The timeout in seconds for recording in the database that a namespace has moved to another host."""

MAX_PREDICTIONS = 2
"""The maximum number of running migrations for which a host compiles flows in advance.

Each of these migrations costs an extra run of the compiler.
"""

_Keys = Set[tuple[str, str]]
"""A set of VMs and namespaces, each identified by its topology name and node name."""


@dataclass(slots=True)
class MigrationCoordinator(Watcher):
    """Runs the migration state machine of this host in a worker thread.

    Any thread may call `wake`, `send`, `aborted` and `close`.
    """

    host: str
    store: IntentDatabase
    loop: LoopHandle
    migrations: MigrationHistory
    arrived_vms: ArrivedVms
    arriving: ConnectionReceiver
    _handover_done: threading.Condition = field(default_factory=threading.Condition)
    _pending_handovers: dict[tuple[str, str], str] = field(default_factory=dict)
    _has_migrations: bool = True
    """False if the last evaluation has ended, and has found no VM or namespace that moves."""
    _vm_states: VmStateReader = field(init=False)
    _worker: Worker = field(init=False)

    def __post_init__(self) -> None:
        self._vm_states = VmStateReader(self.host)
        self._worker = Worker("checks of migrating VMs", self._evaluate_or_reset)

    def start(self) -> None:
        self.arriving.start(self.wake)
        self._worker.start()

    def wake(self) -> None:
        """Ask the worker thread to evaluate the migrations again, and return immediately."""
        self._worker.wake()

    def send(self, topology: str, node: str, to: str) -> None:
        """Record in the database that a network namespace moves from this host to the host `to`.

        Raise Unreachable if the database does not reply.
        """
        key = topology, node
        with self._handover_done:
            self._pending_handovers[key] = to
            self.wake()
            if not self._handover_done.wait_for(lambda: key not in self._pending_handovers, HANDOVER_TIMEOUT):
                del self._pending_handovers[key]
                raise Unreachable("the intent database does not reply", "try again")

    def aborted(self, migration: str) -> None:
        """Record that an operator has aborted a migration from this host. This method does not block."""
        self.migrations.aborted(migration)
        self.wake()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the thread if an incoming VM may have got its port, or if a migration needs a new look."""
        has_changed = after.changes or after.intent is not before.intent
        if (has_changed and self._has_migrations) or not same(_ports(before), _ports(after)):
            self.wake()

    def close(self) -> None:
        """Stop the worker threads after they have finished their current task."""
        self._worker.close()
        self.arriving.close()

    def _evaluate_or_reset(self) -> float | None:
        try:
            with urgent():
                return self._evaluate()
        except Exception:
            self._vm_states.forget_changes()
            raise

    def _evaluate(self) -> float | None:
        """Evaluate all migrations once, publish this host's reports and update the history.

        Return the seconds until the next evaluation, or None to wait for a change.
        """
        self._has_migrations = True
        with self._handover_done:
            sent = dict(self._pending_handovers)
        moves, arrivals = self.store.guests_on_their_way()
        incoming = self.arriving.expected() | self.migrations.under_way()
        vms = self._read_vms(moves, arrivals, incoming)
        guests = [*vms, *self._read_namespaces(moves, sent, incoming)]
        self.migrations.begin(guests)
        self._ask_incoming(guests)
        reports = desired_reports(self.host, guests)
        self.arriving.expect(guests, reports.arrivals)
        self.migrations.announced(self.arrived_vms.announce_new(guests, self.store.read()))
        reporting_hosts = {move.host for move in moves} | {arrival.host for arrival in arrivals}
        if guests or self.host in reporting_hosts:
            self.store.report_guests(reports.moves, reports.arrivals)
        with self._handover_done:
            for key in sent.keys() & self._pending_handovers.keys():
                del self._pending_handovers[key]
            self._handover_done.notify_all()
        self.arriving.follow(guests)
        expected = self.arriving.expected()
        self.arriving.tell(self.migrations)
        self.migrations.update(guests, reports.moves, expected, self._count_flows)
        self._predict(moves, arrivals)
        self._has_migrations = bool(guests or moves or arrivals or incoming)
        if self.migrations.waiting:
            return MEASURED_SECONDS
        return REFRESH_INTERVAL if self.arrived_vms.waiting else None

    def _predict(self, moves: Collection[Move], arrivals: Collection[Arrival]) -> None:
        """Ask the reconcile loop to compile in advance the flows needed after the running migrations."""
        guests = self._vm_states.migrating(moves, arrivals)
        predicted = self.store.predict(expected_moves(guests)[:MAX_PREDICTIONS])
        self.loop.submit(PREDICTED_TOPOLOGIES, SameObjects(predicted))

    def _read_vms(self, moves: Collection[Move], arrivals: Collection[Arrival], coming: _Keys) -> list[Guest]:
        """Return the migration state of the VMs in multi-host topologies, as seen from this host."""
        observed = ObservedDomains() if self.loop.domains is None else self.loop.domains.read()
        last_pass = self.loop.snapshot().last_pass
        ports = {} if last_pass.ovs is None else last_pass.ovs.ofports
        documents = self.store.documents()
        desired = last_pass.desired.ovs.ports
        return self._vm_states.guests(documents, observed, desired, ports, moves, arrivals, coming)

    def _ask_incoming(self, guests: Collection[Guest]) -> None:
        """Ask libvirt whether the VMs that are starting on this host are incoming migrations.

        Only VMs that are assigned to a different host are checked. Detecting a migration early gives the
        daemon more time to prepare the network.
        """
        if self.loop.domains is None:
            return
        starting = {domain.name: domain for domain in self.loop.domains.read().domains if domain.starting}
        # A topology may identify a domain by its UUID instead of its name.
        starting |= {domain.uuid: domain for domain in starting.values()}
        if not starting:
            return
        for guest in guests:
            if guest.at != self.host and guest.domain in starting:
                self.loop.domains.ask_incoming(starting[guest.domain])

    def _read_namespaces(
        self, moves: Collection[Move], sent: Mapping[tuple[str, str], str], coming: _Keys
    ) -> Iterator[Guest]:
        if not (moves or sent or coming):
            return iter(())
        last_pass = self.loop.snapshot().last_pass
        ports = {} if last_pass.ovs is None else last_pass.ovs.ofports
        links_with_ports = {spec.owner for key, spec in last_pass.desired.ovs.ports.items() if key in ports}
        return migrating_namespaces(
            self.host, sent, moves, coming, self.store.documents(), last_pass.intent, links_with_ports
        )

    def _count_flows(self, guest: Guest) -> int:
        """Count the OpenFlow flows that belong to the ports of a VM or namespace."""
        last_pass = self.loop.snapshot().last_pass
        topology = self.store.read()[guest.topology].topology
        return count_port_flows(topology, guest.node, last_pass.desired.flows.values())


def _ports(loop_pass: Pass) -> tuple[object, ...]:
    """Return the actual and the desired OVS ports from one run of the reconcile loop.

    Callers detect port changes by comparing these objects by identity.
    """
    return loop_pass.ovs and loop_pass.ovs.ofports, loop_pass.desired.ovs.ports
