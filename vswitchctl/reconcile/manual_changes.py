"""Leave what a user has changed by hand in a sandbox as it is, until its topology is applied again.

A resource was changed by hand if it differs from its desired state, although that state is the one which the
daemon has installed. Every other difference is still corrected, so a failed link is still routed around.

The omitted changes appear in `Outcome.manual_changes`, from which `status` and `trace` read them. A new
generation or a repeated `apply` makes the next pass repair the whole topology.

Flows, meters and groups are remembered for each OpenFlow session, so a restart of Open vSwitch does not look
like a manual deletion. Host settings, services and the daemon's own OpenFlow versions are repaired as
everywhere.
"""

import threading
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.reconcile.drift import declared_resources
from vswitchctl.reconcile.manual_change_text import describe_manual_change, without_side_effects
from vswitchctl.runtime.differences import only_keys, without_keys
from vswitchctl.runtime.plurals import counted


class Table(NamedTuple):
    """The flows, meters or groups of a bridge, during one OpenFlow session.

    A restart of Open vSwitch empties the tables and begins a new session, so it is not a manual change.
    """

    owner: Owner
    bridge: str
    noun: str
    session: object


@dataclass
class _PassRecord:
    """The wanted entries of each table, the keys that the pass may write, and the number that it keeps."""

    wanted: dict[Table, Mapping[Any, Any]] = field(default_factory=dict)
    written: dict[Table, set[Any]] = field(default_factory=lambda: defaultdict(set))
    kept_counts: dict[Table, int] = field(default_factory=dict)


class ManualChanges:
    """Tells manual changes from the daemon's own work. Only `release` may be called outside a pass."""

    def __init__(self, *, is_enabled: bool = False) -> None:
        self.is_enabled = is_enabled
        self._lock = threading.Lock()
        self._released = set[str]()
        self._topologies = frozenset[str]()
        """The topologies whose manual changes stay."""
        self._installed = DesiredState()
        self._unfinished = frozenset[Owner]()
        self._tables: dict[Table, Mapping[Any, Any]] = {}
        self._record = _PassRecord()

    def release(self, topology: str) -> None:
        """Let the next pass that begins undo the manual changes of a topology."""
        with self._lock:
            self._released.add(topology)

    def begin_pass(self, edited: Collection[str]) -> None:
        with self._lock:
            self._topologies = self._topologies.difference(self._released, edited)
            self._released.clear()
        self._record = _PassRecord()

    def end_pass(
        self,
        topologies: Iterable[str],
        desired: DesiredState,
        unfinished: Iterable[Owner],
        failed_flows: Iterable[Owner],
    ) -> None:
        """Record what the pass has installed. The devices of the `unfinished` owners still need work."""
        if not self.is_enabled:
            return
        self._topologies = frozenset(topologies)
        self._installed = desired
        self._unfinished = frozenset(unfinished)
        complete = self._topologies - {owner.topology for owner in failed_flows}
        self._tables = {
            table: entries
            for table, entries in self._record.wanted.items()
            if table.owner.topology in complete
        }

    def abort_pass(self) -> None:
        """Forget what was installed, because the work of an interrupted pass would look like a user's."""
        self._topologies = frozenset()

    def is_manual(self, change: Change, desired: DesiredState) -> bool:
        """Check whether a change of a device would only undo what another program has done."""
        if change.owner.topology not in self._topologies or change.owner in self._unfinished:
            return False
        installed = declared_resources(self._installed, change.kind).get(change.key)
        return installed == declared_resources(desired, change.kind).get(change.key)

    def note_installed[K: Hashable, V](self, table: Table, entries: Mapping[K, V]) -> None:
        self._record.wanted[table] = entries

    def overlay[K: Hashable, V](
        self, table: Table, wanted: Mapping[K, V], observed: Mapping[K, V]
    ) -> dict[K, V] | None:
        """Return `wanted` with the manual changes that `observed` has, or None if it has none."""
        record = self._record
        record.wanted[table] = wanted
        installed = self._tables.get(table)
        if installed is None or table.owner.topology not in self._topologies:
            return None
        record.written[table] |= _differing_keys(installed, wanted)
        manual = _differing_keys(observed, wanted) - record.written[table]
        record.kept_counts[table] = len(manual)
        if not manual:
            return None
        return without_keys(wanted, manual) | only_keys(observed, manual)

    def describe(self, kept_devices: Sequence[Change]) -> dict[Owner, str]:
        """Say for each node or link what the running pass has left different from the file."""
        texts = defaultdict[Owner, list[str]](list)
        for change in without_side_effects(kept_devices):
            texts[change.owner].append(describe_manual_change(change))
        for table, count in sorted(self._record.kept_counts.items(), key=lambda item: item[0].noun):
            if count:
                amount = counted(count, f"deleted or altered {table.noun}")
                texts[table.owner].append(f"bridge {table.bridge} has {amount}")
        return {owner: "; ".join(items) for owner, items in texts.items()}


def _differing_keys[K: Hashable, V](first: Mapping[K, V], second: Mapping[K, V]) -> set[K]:
    return {key for key in first.keys() | second.keys() if first.get(key) != second.get(key)}
