"""Copy the entries that the bridges of this host have learned into the stored audit records."""

import logging
import threading
import time
from collections import defaultdict
from collections.abc import Collection, Mapping
from functools import cached_property, partial
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import ApplyError, Unreachable, VswitchctlError
from vswitchctl.features.acl.audit.audited import audited_interfaces
from vswitchctl.features.acl.audit.records import Record, RecordFiles, record_cookie
from vswitchctl.features.dns_rules.views import recent_names
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.topologies.confirmations import read_with_unconfirmed
from vswitchctl.model.document.interfaces import JoinedInterface
from vswitchctl.model.entity_id import Section
from vswitchctl.model.flow import CountedFlow, cookie
from vswitchctl.model.state.holders import Holder, InstalledHolders
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.audit import AuditRecordView
from vswitchctl.pipeline.audit_key import MAX_ENTRIES
from vswitchctl.pipeline.cookies import is_learned
from vswitchctl.pipeline.tables import AUDIT_RECORD
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.runtime.worker import Worker
from vswitchctl.topology.queries.number_holders import holder_of

LOG = logging.getLogger(__name__)

COLLECT_INTERVAL: Final = 5.0
"""The seconds between two readings. If Open vSwitch exits, the traffic since the last reading is lost."""

ABSENT_VM_TIMEOUT: Final = 7 * 24 * 3600.0
"""The seconds for which a host keeps the record of a VM that has left its network, and may join it again."""


class _AuditedInterface(NamedTuple):
    holder: Holder
    is_joined: bool


def _audited_by_mark(intent: Intent) -> dict[int, _AuditedInterface]:
    audited = {}
    for name, stored in intent.items():
        for end in audited_interfaces(stored.topology):
            holder = holder_of(stored.topology, Section.INTERFACES.id(end))
            is_joined = isinstance(stored.topology.interface(end), JoinedInterface)
            audited[record_cookie(name, end)] = _AuditedInterface(holder, is_joined)
    return audited


def _auditing_bridges(last_pass: Pass) -> set[str]:
    return {bridge for bridge, flows in last_pass.desired.flows.items() if flows.apps.get("audit")}


def _audit_flow_keys(last_pass: Pass) -> dict[str, object]:
    flows = last_pass.desired.flows
    return {bridge: flows[bridge].apps["audit"].keys() for bridge in _auditing_bridges(last_pass)}


def _read_recent_names(intent: Intent, record: Record) -> dict[str, str]:
    stored = intent.get(record.topology)
    interface = None if stored is None else stored.topology.interface(record.interface)
    if stored is None or interface is None:
        return {}
    return recent_names(stored.topology, interface.network)


class Recorder(Worker, Watcher):
    """A thread-safe worker that maintains this host's audit records. It sleeps if there are none."""

    def __init__(self, store: Database, loop: LoopHandle, appctl: Unixctl, state_dir: Path) -> None:
        super().__init__("audit records", self._collect_regularly)
        self._store = store
        self._loop = loop
        self._appctl = appctl
        self._files = RecordFiles(state_dir)
        self._lock = threading.RLock()
        self._unsaved: set[int] = set()
        self._bridges: set[str] = set()
        """The bridges that may have learned entries, even if their last audited port is gone."""

    @cached_property
    def _records(self) -> dict[int, Record]:
        """Return the records by their mark, which is the cookie of their learned flows."""
        records = self._files.load()
        self._bridges.update(bridge for record in records.values() for bridge in record.readings)
        return records

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker if the audited ports have changed."""
        if _audit_flow_keys(before) != _audit_flow_keys(after):
            self.wake()

    def close(self) -> None:
        """Stop the worker and save the latest counts, because Open vSwitch may be stopped next."""
        super().close()
        try:
            self._collect_regularly()
        except VswitchctlError as error:
            LOG.warning("cannot save the latest entries of the audit records: %s", error)

    def read(self, topology: str, interface: str) -> AuditRecordView:
        """Return this host's current record of an interface. Raises Unreachable and ApplyError."""
        with self._lock:
            self._collect(topology)
            record = self._records.get(record_cookie(topology, interface))
            entries = () if record is None else record.entries()
        return AuditRecordView(
            topology=topology, interface=interface, entries=entries, full=len(entries) >= MAX_ENTRIES
        )

    def clear(self, topology: str, interface: str) -> int:
        """Delete this host's record of an interface, and return its number of entries."""
        mark = record_cookie(topology, interface)
        # Open vSwitch repeats a learn action when it reads the datapath's counters (XC_LEARN in
        # ofproto-dpif-xlate-cache.c). Wait for a whole round, so that earlier packets restore no entries.
        for _ in range(2):
            self._appctl("revalidator/wait")
        with self._lock:
            self._collect(topology)
            record = self._records.get(mark)
            if record is None:
                return 0
            for bridge in self._bridges & record.readings.keys():
                self._delete_flows(bridge, self._read_flows(bridge)[mark])
            self._files.store(mark, None)
            del self._records[mark]
            return len(record.counts)

    def _collect_regularly(self) -> float | None:
        with self._lock:
            self._collect()
            return COLLECT_INTERVAL if self._bridges or self._records else None

    def _collect(self, topology: str | None = None) -> None:
        """Read the bridges of a topology, or all connected bridges, and save the records that changed."""
        snapshot = self._loop.snapshot()
        last_pass = snapshot.last_pass
        bridges = last_pass.desired.ovs.bridges
        auditing = _auditing_bridges(last_pass)
        self._bridges |= auditing
        if not self._records and not self._bridges:
            return
        intent, unconfirmed = read_with_unconfirmed(self._store.read, self._store.unconfirmed)
        if topology in intent and topology not in last_pass.outcomes:
            raise Unreachable(f"the daemon has not applied topology '{topology}' yet", "try again later")
        self._forget_former_holders(intent)
        self._forget_ended_audits(intent, {change.topology for change in unconfirmed})
        audited = _audited_by_mark(intent)
        # Forget deleted bridges, but only once the reconcile loop has applied every topology.
        if intent.keys() <= last_pass.outcomes.keys():
            self._bridges &= bridges.keys()
        for bridge in self._bridges & bridges.keys():
            is_connected = self._loop.at(bridge).openflow.connected(bridge)
            is_selected = is_connected if topology is None else bridges[bridge].owner.topology == topology
            if not is_selected:
                continue
            has_entries = self._collect_bridge(bridge, audited, snapshot.holders)
            if not has_entries and bridge not in auditing:
                self._bridges.discard(bridge)
        self._save_changed_records(intent)

    def _save_changed_records(self, intent: Intent) -> None:
        for mark in tuple(self._unsaved):
            record = self._records.get(mark)
            if record is not None:
                record.name_new_entries(partial(_read_recent_names, intent, record))
            self._files.store(mark, self._records.get(mark))
            self._unsaved.discard(mark)

    def _forget_former_holders(self, intent: Intent) -> None:
        """Delete the record of each interface whose name has passed to another tenant, network or VM."""
        for mark, record in tuple(self._records.items()):
            stored = intent.get(record.topology)
            if stored is None or stored.topology.interface(record.interface) is None:
                continue
            identity = holder_of(stored.topology, Section.INTERFACES.id(record.interface)).identity
            if record.holder != identity:
                self._unsaved.add(mark)
                if record.holder:  # A record of an older release has no holder, and is kept.
                    del self._records[mark]
                record.holder = identity

    def _forget_ended_audits(self, intent: Intent, unconfirmed_topologies: Collection[str]) -> None:
        """Delete the records of ended audits, unless an automatic rollback may resume the audit."""
        for mark, record in tuple(self._records.items()):
            if record.topology in unconfirmed_topologies:
                continue
            stored = intent.get(record.topology)
            interface = None if stored is None else stored.topology.interface(record.interface)
            last_read = max((reading.time for reading in record.readings.values()), default=0.0)
            # A VM that joined its network through libvirt has no interface while it is away.
            may_return = stored and record.is_joined and time.time() - last_read < ABSENT_VM_TIMEOUT
            is_needed = may_return if interface is None else interface.audit
            if not is_needed:
                del self._records[mark]
                self._unsaved.add(mark)

    def _collect_bridge(
        self, bridge: str, audited: Mapping[int, _AuditedInterface], installed: InstalledHolders
    ) -> bool:
        """Add a bridge's entries to the records, and return whether the bridge had any entries."""
        requested = time.time()
        flows_by_cookie = self._read_flows(bridge)
        received = time.time()
        for mark, flows in flows_by_cookie.items():
            if mark in audited:
                holder, is_joined = audited[mark]
                if installed.has_predecessor(bridge, ("audit", mark), holder):
                    continue  # The reconcile loop is about to delete these entries.
                if mark not in self._records:
                    self._records[mark] = Record(
                        topology=holder.owner.topology,
                        interface=holder.interface,
                        is_joined=is_joined,
                        holder=holder.identity,
                    )
            if mark in self._records and self._records[mark].add(bridge, flows, requested, received):
                self._unsaved.add(mark)
            if mark not in audited:
                self._delete_flows(bridge, flows)
        return bool(flows_by_cookie)

    def _read_flows(self, bridge: str) -> defaultdict[int, list[CountedFlow]]:
        flows = defaultdict[int, list[CountedFlow]](list)
        for flow in self._loop.at(bridge).openflow.dump_tables(bridge, {AUDIT_RECORD.id}):
            mark = cookie(flow.value)
            if is_learned(mark):
                flows[mark].append(flow)
        return flows

    def _delete_flows(self, bridge: str, flows: Collection[CountedFlow]) -> None:
        failures = self._loop.at(bridge).openflow.apply(bridge, {}, [flow.key for flow in flows])
        if failures:
            raise ApplyError(f"bridge '{bridge}' refused to delete an audit entry: {failures[0].message}")
