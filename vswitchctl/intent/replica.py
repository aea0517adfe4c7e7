"""Cache the topologies that were decoded from the replica of the intent database.

Callers must hold the connection's lock for every read except `Replica.known`.
"""

from bisect import insort
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import chain
from operator import attrgetter
from typing import Any, NamedTuple, cast
from uuid import UUID

from vswitchctl.drivers.ovsidl import read_columns, read_references
from vswitchctl.errors import InvalidTopology
from vswitchctl.intent.connection import IntentIdl
from vswitchctl.intent.joined_nics.claims import Claims, nic_identities
from vswitchctl.intent.joined_nics.notes import NO_NOTES, read_notes
from vswitchctl.intent.reports.own_rows import (
    LinkReport,
    LocalHandovers,
    find_unrecorded_links,
    moves,
    read_failed_tunnels,
    read_joined_nics,
    read_maintenance,
    read_missed_uplinks,
)
from vswitchctl.intent.reports.runtime_state import RuntimeState
from vswitchctl.intent.topologies.allocation import separate_joined_zones
from vswitchctl.intent.topologies.basis_reader import BasisReader
from vswitchctl.intent.topologies.history_rows import StoredHistory, read_history
from vswitchctl.intent.topologies.prepared import Basis
from vswitchctl.intent.topologies.row_decoding import to_stored
from vswitchctl.intent.topologies.rows import Key, Part, index_by_key
from vswitchctl.intent.topologies.tables import APPLIED, CLAIM, CLAIMS, HOST, MEMBER, TOPOLOGY, Table
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, RefusedClaim
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.reservations import Reservation
from vswitchctl.runtime.memo import Latest, Steady
from vswitchctl.topology.adopted_networks import AdoptedNetworks
from vswitchctl.topology.dangling_references import DanglingReferences
from vswitchctl.topology.graph.failed_tunnels import NONE_FAILED, FailedLinks
from vswitchctl.topology.joined_nics import JoinedNodes

MAX_INSERTED_ROWS = 100
"""If more rows than this are added to a cached list, the whole list is sorted again."""

ChangedRows = Mapping[UUID, set[str] | None]
"""Maps the UUID of each changed row to its changed columns, or to None if the row was added or deleted."""


@dataclass(slots=True)
class _Entry:
    """The cache entry of one topology.

    - `part` holds the topology's database rows as a tree.
    - `places` maps each row's UUID to its location in the tree.
    - `stored` is the topology object, which is decoded from the rows on first use.

    The other fields are cached steps that are applied to `stored` in this order:

    - `runnable` deals with references to objects that do not exist.
    - `adopted` adds the facts that libvirt owns about the adopted networks.
    - `joined` adds the VMs that joined a network through libvirt.
    - `claimed` adds the refused claims and the reserved addresses.
    - `current` applies migrations, failed tunnels and the maintenance of hosts.
    """

    part: Part
    places: dict[UUID, RowLocation]
    stored: Stored | None = None
    runnable: DanglingReferences = field(default_factory=DanglingReferences)
    adopted: AdoptedNetworks = field(default_factory=AdoptedNetworks)
    joined: JoinedNodes = field(default_factory=JoinedNodes)
    claimed: Latest[Stored] = field(default_factory=lambda: Latest(_with_notes))
    current: RuntimeState = field(default_factory=RuntimeState)


class Replica:
    """A cache of the topologies in the database. After an update, only changed rows are decoded."""

    def __init__(self, idl: IntentIdl, host: str = "") -> None:
        self._idl = idl
        self._host = host
        self._claims_outdated = True
        self._claim_inputs: tuple[object, ...] = ()
        """The inputs of the last `_decide_claims`, which skips its work while they stay equal."""
        self._contested_vms = frozenset[str]()
        """The names of the VMs that several hosts report. Only their migrations affect the claims."""
        self._refused_claims: Mapping[str, tuple[RefusedClaim, ...]] = {}
        self._reservations: Mapping[str, tuple[Reservation, ...]] = {}
        self._adopted_facts: Mapping[str, tuple[AdoptedFacts, ...]] = {}
        self._entries: dict[UUID, _Entry] = {}
        self._intent: Mapping[str, Stored] | None = None
        # These return their previous result for an equal value, because the caches compare by identity.
        self._same_moves = Steady[Mapping[str, tuple[Move, ...]]]()
        self._same_failed_tunnels = Steady[Mapping[str, FailedLinks]]()
        self._members: Mapping[str, tuple[JoinedNic, ...]] = {}
        """The joined NICs of each topology, after the claims have been decided."""
        self.handed: LocalHandovers | None = None
        """The VMs that have left this host (see `hand_over`)."""
        self._shutting_down: frozenset[str] = frozenset()
        self._overdue_links: LinkReport | None = None
        self._expected: Part | None = None
        """The rows of the topology that this daemon is creating (see `expect`)."""
        self._complete_revisions = dict[UUID, int]()
        """The last revision of each topology in which all columns were filled (see `wrote`)."""
        self._read_basis = BasisReader(idl, host)

    def wrote(self, topology: UUID | None, revision: int, *, whole: bool = False) -> None:
        """After a write, record whether all database columns of a topology have been filled in.

        Older releases leave newer columns empty. Pass `whole=True` if the entire topology was written, which
        fills every column. A partial write keeps the previous state.
        """
        if topology is not None and (whole or self._complete_revisions.get(topology) == revision - 1):
            self._complete_revisions[topology] = revision

    def is_complete(self, part: Part) -> bool:
        """Check whether it is certain that all database columns of a topology have been written.

        Older releases of vswitchctl leave the columns that they do not know empty.
        """
        return part.row is not None and self._complete_revisions.get(part.row) == part.columns["revision"]

    def known(self) -> Mapping[str, Stored] | None:
        """Return the cached topologies, or None if the cache may be outdated.

        This method needs no lock, so readers never wait while a transaction is being computed.
        """
        # Read `unread` before `_intent`, because another thread may be updating the cache.
        # The updating thread clears `_intent` before `unread`, so no outdated topology is returned.
        return None if self._idl.unread else self._intent

    def intent(self) -> Mapping[str, Stored]:
        """Return all topologies by name.

        The result is the same object until something changes. Raises InvalidTopology.
        """
        entries = self._refresh_entries()
        if self._intent is None:
            handovers = self._same_moves(moves(self._idl.tables, self.handed))
            joined_topologies = tuple(self._with_joined_nics(entries.values()))
            topologies = {name: joined for name, _, joined in joined_topologies}
            failed_tunnels = self._same_failed_tunnels(read_failed_tunnels(self._idl.tables, topologies))
            maintenance = read_maintenance(self._idl.tables) | self._shutting_down
            missed_uplinks = read_missed_uplinks(self._idl.tables, topologies)
            unrecorded = find_unrecorded_links(self._idl.tables, self._host, self._overdue_links)
            decoded = {
                name: entry.current(
                    joined,
                    handovers.get(name, ()),
                    failed_tunnels.get(name, NONE_FAILED),
                    maintenance,
                    missed_uplinks.get(name, frozenset()),
                    unrecorded.get(name),
                )
                for name, entry, joined in joined_topologies
            }
            self._intent = frozendict(sorted(decoded.items()))
        return self._intent

    def predict(self, expected: Collection[Move]) -> tuple[Stored, ...]:
        """Return the topology as it will be after each expected VM migration. Raises InvalidTopology."""
        self.intent()
        predicted = list[Stored]()
        for entry in self._entries.values():
            name = entry.part.columns["name"]
            predicted += entry.current.predict([move for move in expected if move.topology == name])
        return tuple(predicted)

    def documents(self) -> Mapping[str, Stored]:
        """Return all topologies, with each VM on its original host even if it has since migrated.

        The result includes VMs that were added through libvirt. For these VMs, the original host is the host
        that first reported them.
        """
        return {name: joined for name, _, joined in self._with_joined_nics(self._refresh_entries().values())}

    def _with_joined_nics(self, entries: Collection[_Entry]) -> Iterator[tuple[str, _Entry, Stored]]:
        """Yield (name, cache entry, topology) for each cached topology.

        Each topology includes the VMs that users attached to its networks in libvirt. Raises InvalidTopology.
        """
        if self._claims_outdated:
            self._decide_claims(entries)
        for entry in entries:
            name = entry.part.columns["name"]
            runnable = entry.runnable(self._decoded(entry))
            completed = entry.adopted(runnable, self._adopted_facts.get(name, ()))
            joined = entry.joined(completed, self._members.get(name, ()))
            refused = self._refused_claims.get(name, ())
            yield name, entry, entry.claimed(joined, refused, self._reservations.get(name, ()))

    def _decide_claims(self, entries: Iterable[_Entry]) -> None:
        """Decide which host wins if several hosts report the same VM, name or address.

        Raises InvalidTopology.
        """
        tables = self._idl.tables
        handovers = moves(tables, self.handed)
        hosts = {entry.part.columns["name"]: self._decoded(entry).hosts for entry in entries}
        # Compare the row count too, because no deletions are reported when the database is replaced.
        inputs = self._idl.member_changes, len(tables[MEMBER].rows), hosts
        is_unchanged = (inputs, _moves_of(self._contested_vms, handovers)) == self._claim_inputs
        if is_unchanged:
            self._claims_outdated = False
            return
        rows = read_joined_nics(tables)
        notes = read_notes(tables)
        local_rows: list[JoinedNic] = []
        for topology_rows in rows.values():
            local_rows += [row for row in topology_rows if row.host == self._host]
        local = nic_identities(local_rows)
        claims = {
            name: Claims(
                rows[name],
                notes.get(name, NO_NOTES),
                hosts[name],
                handovers.get(name, ()),
                local,
            )
            for name in rows.keys() & hosts.keys()
        }
        # Reuse the previous tuple if a topology's VM NICs are unchanged, to avoid recompiling the topology.
        members = separate_joined_zones({name: claims[name].members() for name in claims})
        self._members = _reuse_unchanged(self._members, members)
        refused = {name: tuple(claims[name].refused) for name in claims}
        self._refused_claims = _reuse_unchanged(self._refused_claims, refused)
        reservations = {name: topology_notes.reservations for name, topology_notes in notes.items()}
        self._reservations = _reuse_unchanged(self._reservations, reservations)
        self._adopted_facts = {
            name: notes[name].adopted_facts(hosts[name]) for name in notes.keys() & hosts.keys()
        }
        self._claims_outdated = False
        self._contested_vms = _find_contested_vms(claims.values())
        self._claim_inputs = inputs, _moves_of(self._contested_vms, handovers)

    def hand_over(self, handed: LocalHandovers) -> bool:
        """Record locally which VMs have migrated away from this host, without waiting for the database.

        Return whether the records differ from the previous call.
        """
        if handed == self.handed:
            return False
        self.handed = handed
        self._idl.unread = True
        return True

    def set_overdue_links(self, report: LinkReport | None) -> bool:
        """Note the report of failed links that this host cannot write, and return whether it has changed."""
        if report == self._overdue_links:
            return False
        self._overdue_links = report
        self._idl.unread = True
        return True

    def begin_shutdown(self) -> None:
        """Mark this host as in maintenance in its own topologies, without writing to the database."""
        self._shutting_down = frozenset([self._host])
        self._idl.unread = True

    def expect(self, part: Part) -> None:
        """Cache the rows of a new topology before they are written, to avoid reading them back later."""
        self._expected = part

    def part(self, name: str) -> Part | None:
        """Return the rows of the named topology, or None if the topology does not exist."""
        entry = self._entry(name)
        return entry.part if entry is not None else None

    def stored(self, name: str) -> Stored | None:
        """Return the named topology, or None if it does not exist or its rows are invalid."""
        entry = self._entry(name)
        try:
            return self._decoded(entry) if entry is not None else None
        except InvalidTopology:
            return None

    def basis(self, name: str) -> Basis:
        """Return the data on which a change of the named topology depends."""
        parts = {entry.part.columns["name"]: entry.part for entry in self._refresh_entries().values()}
        rows = parts.pop(name, None)
        return self._read_basis(name, self.stored(name), rows, parts.values())

    def applied(self, host: str) -> dict[str, Any]:
        """Return a host's status reports from table Applied, by topology name."""
        rows = self._idl.tables[APPLIED].rows.values()
        return {row.topology: row for row in rows if row.host == host}

    def hosts(self) -> list[Any]:
        """Return all rows of table Host."""
        return list(self._idl.tables[HOST].rows.values())

    def past(self, name: str) -> StoredHistory | None:
        """Return the history of an existing or destroyed topology, or None if no history is stored."""
        return read_history(self._idl.tables, name)

    @property
    def tables(self) -> Any:
        return self._idl.tables

    def _entry(self, name: str) -> _Entry | None:
        entries = self._refresh_entries().values()
        return next((entry for entry in entries if entry.part.columns["name"] == name), None)

    def _refresh_entries(self) -> dict[UUID, _Entry]:
        """Apply the latest database changes to the cache, and return the cache entries.

        The update is skipped while the server is still sending the rows of a topology. Otherwise, the daemon
        would see an incomplete topology and tear down the parts that have not arrived yet.
        """
        if self._idl.awaits_rows:
            return self._entries
        if self._idl.unread:
            self._intent = None
            self._claims_outdated = True
        rewritten = self._idl.rewritten
        rows = self._idl.tables[TOPOLOGY.name].rows
        touched = self._idl.take_touched()
        for uuid in self._entries.keys() - rows.keys():
            del self._entries[uuid]
            self._intent = None
        for uuid, entry in self._entries.items():
            if not entry.places.keys().isdisjoint(touched):
                self._entries[uuid] = _refresh_entry(entry, self._idl.tables, uuid, touched)
                self._intent = None
        for uuid in rows.keys() - self._entries.keys():
            written = None if rewritten else self._entry_from_own_write(rows[uuid])
            self._entries[uuid] = written or _read(rows[uuid])
            self._intent = None
        return self._entries

    def _entry_from_own_write(self, row: Any) -> _Entry | None:
        """Build the cache entry of a topology that this daemon has just created.

        The entry reuses the written data. Return None if the database row no longer matches that data, or if
        another client created the row.
        """
        part = self._expected
        if part is None or (part.row, part.columns["revision"]) != (row.uuid, row.revision):
            return None
        self._expected = None
        part.keep()
        return _entry_of(part)

    @staticmethod
    def _decoded(entry: _Entry) -> Stored:
        if entry.stored is None:
            entry.stored = to_stored(entry.part)
        return entry.stored


def _reuse_unchanged[Value](before: Mapping[str, Value], now: Mapping[str, Value]) -> dict[str, Value]:
    """Copy the dict `now`. If `before` has an equal value for a key, use that older object instead."""
    return {name: before[name] if before.get(name) == value else value for name, value in now.items()}


def _find_contested_vms(all_claims: Iterable[Claims]) -> frozenset[str]:
    names = set[str]()
    for claims in all_claims:
        for rows in claims.by_domain.values():
            if len({row.host for row in rows}) > 1:
                names.update(row.name for row in rows)
    return frozenset(names)


def _moves_of(nodes: Collection[str], handovers: Mapping[str, tuple[Move, ...]]) -> list[Move]:
    return sorted(move for move in chain.from_iterable(handovers.values()) if move.node in nodes)


def _with_notes(
    stored: Stored, refused: tuple[RefusedClaim, ...], reservations: tuple[Reservation, ...]
) -> Stored:
    if not refused and not reservations:
        return stored
    return replace(stored, refused_claims=refused, reservations=reservations)


class RowLocation(NamedTuple):
    """The location of a database row in the tree that a topology's rows form.

    - `above` is the UUID of the parent row, or None for the root.
    - `column` is the parent's column that refers to the row.
    - `key` identifies the row within that column.
    """

    above: UUID | None
    column: str = ""
    key: Key = ("", 0)


def _read(row: Any) -> _Entry:
    return _entry_of(read_part(TOPOLOGY, row))


def _entry_of(part: Part) -> _Entry:
    entry = _Entry(part, {cast(UUID, part.row): RowLocation(None)})
    _index_descendants(part, entry.places)
    return entry


def _index_descendants(part: Part, places: dict[UUID, RowLocation]) -> None:
    for column, children in part.parts.items():
        for key, child in children.items():
            if child.row is not None:
                places[child.row] = RowLocation(part.row, column, key)
            _index_descendants(child, places)


def _refresh_entry(entry: _Entry, tables: Any, uuid: UUID, touched: ChangedRows) -> _Entry:
    """Return a cache entry in which the changed rows are read again and all other rows are reused."""
    row = tables[TOPOLOGY.name].rows[uuid]
    was_added_again = uuid in touched and touched[uuid] is None
    if was_added_again:
        return _read(row)

    # Mark the path from each changed row up to the root.
    stale: dict[UUID, dict[str, set[Key]]] = {}
    for changed_uuid in touched.keys() & entry.places.keys():
        place = entry.places[changed_uuid]
        while place.above is not None:
            stale_keys_by_column = stale.setdefault(place.above, {})
            stale_keys_by_column.setdefault(place.column, set()).add(place.key)
            place = entry.places[place.above]
    refresher = _RowRefresher(tables, entry.places, touched, stale)
    return replace(entry, part=refresher.part(entry.part), stored=None)


@dataclass(slots=True)
class _RowRefresher:
    """Updates a cached topology by rereading only the database rows that changed.

    The rows form a tree. `stale` maps each parent row to the subtrees that contain a change. All other
    subtrees are skipped.
    """

    tables: Any
    places: dict[UUID, RowLocation]
    touched: ChangedRows
    stale: Mapping[UUID, Mapping[str, set[Key]]]

    def part(self, part: Part) -> Part:
        uuid = cast(UUID, part.row)
        row = self.tables[part.table.name].rows[uuid]
        changed = self._changed_columns(part)
        columns = part.columns | {
            name: getattr(row, name) for name in changed.intersection(_columns(part.table))
        }
        parts = dict(part.parts)
        for column, table in child_columns(part.table).items():
            stale_keys = self.stale.get(uuid, {}).get(column, set())
            if column in changed:
                parts[column] = self._reload_child_list(
                    part, column, table, read_references(row, column), stale_keys
                )
            elif stale_keys:
                parts[column] = self._refresh_children(part, column, table, stale_keys)
        return part.renewed(columns, parts)

    def _changed_columns(self, part: Part) -> set[str]:
        return self.touched.get(cast(UUID, part.row)) or set()

    def _refresh_children(
        self, part: Part, column: str, table: Table, stale_keys: set[Key]
    ) -> dict[Key, Part]:
        """Reload the modified rows in a list, such as an ACL's rules, if no row was added or removed."""
        children = dict(part.parts[column])
        ordering = {table.order, table.identity}
        moved = any(self._changed_columns(children[key]) & ordering for key in stale_keys)
        for key in stale_keys:
            children[key] = self.part(children[key])
        if not moved:
            return children
        return self._index_children(part, column, in_order(table, list(children.values())))

    def _reload_child_list(
        self, part: Part, column: str, table: Table, uuids: Collection[UUID], stale_keys: set[Key]
    ) -> dict[Key, Part]:
        """Reload a cached list of rows, such as an ACL's rules, after rows were added or removed."""
        edited = self._edit_child_list(part, column, table, uuids, stale_keys)
        if edited is not None:
            return edited
        # Use integers as keys, because looking up a UUID object takes ten times as long.
        cached = {cast(UUID, child.row).int: (key, child) for key, child in part.parts[column].items()}
        children = []
        rows = self.tables[table.name].rows
        # The referenced rows may be missing, because most hosts do not replicate resource reservations.
        referenced = uuids if rows else ()
        for uuid in referenced:
            cached_child = cached.get(uuid.int)
            if cached_child is None:
                if uuid not in rows:
                    continue
                child = read_part(table, rows[uuid])
                _index_descendants(child, self.places)
            else:
                key, child = cached_child
                is_stale = key in stale_keys
                if is_stale and uuid not in rows:
                    continue
                del cached[uuid.int]  # Only the removed rows remain in `cached`.
                if is_stale:
                    child = self.part(child)
            children.append(child)
        for _, removed in cached.values():
            self._forget(removed)
        return self._index_children(part, column, in_order(table, children))

    def _edit_child_list(
        self, part: Part, column: str, table: Table, uuids: Collection[UUID], stale_keys: set[Key]
    ) -> dict[Key, Part] | None:
        """Insert and delete a few rows in a cached list, without reading the columns of the other rows.

        `stale_keys` names the modified and the deleted rows. Return None if the whole list must be indexed
        again, for example because a row was modified or because two rows share a name.
        """
        former = part.parts[column]
        rows = self.tables[table.name].rows
        if not (former and table.identity):
            return None
        # Each row that the list still refers to is taken out of `unmatched`, which leaves the removed rows.
        uuid_numbers = map(attrgetter("row.int"), former.values())
        unmatched = dict(zip(uuid_numbers, former.keys(), strict=True))
        new_uuids = [uuid for uuid in uuids if unmatched.pop(uuid.int, None) is None]
        removed = unmatched.values()
        new_rows = [rows.get(uuid) for uuid in new_uuids]
        if len(new_rows) > MAX_INSERTED_ROWS or not all(new_rows):
            return None
        if not stale_keys.issubset(removed):  # A row that stays was modified.
            return None
        added = in_order(table, [read_part(table, row) for row in new_rows])
        if any(key in former for key in added):
            return None
        # The second row with a name has the key (name, 1), which changes if the first row is removed.
        if any((name, 1) in former for name, _ in removed):
            return None
        children = former | self._index_children(part, column, added)
        for key in removed:
            self._forget(children.pop(key))
        # The added rows are at the end of `children`. Sort each of them in among the rows that stay.
        kept_count = len(children) - len(added)
        order = list(children)[:kept_count]
        for key, child in added.items():
            _index_descendants(child, self.places)
            insort(order, key, key=lambda other: (children[other].columns[table.order], children[other].row))
        return children if order == list(children) else {key: children[key] for key in order}

    def _forget(self, removed: Part) -> None:
        for descendant in removed.walk():
            self.places.pop(cast(UUID, descendant.row), None)

    def _index_children(self, part: Part, column: str, children: dict[Key, Part]) -> dict[Key, Part]:
        former = part.parts[column]
        for key, child in children.items():
            if former.get(key) is not child:
                self.places[cast(UUID, child.row)] = RowLocation(part.row, column, key)
        return children


@cache
def child_columns(table: Table) -> Mapping[str, Table]:
    """Map each reference column of a table to its target table, for example 'rules' to ACL_Rule."""
    child_tables = {held.column: held.table for held in table.holds}
    if table is TOPOLOGY:
        child_tables[CLAIMS] = CLAIM
    return child_tables


@cache
def _columns(table: Table) -> tuple[str, ...]:
    return table.every_column


def read_part(table: Table, row: Any) -> Part:
    """Read a database row and all rows nested under it, such as a node and its interfaces."""
    columns = read_columns(row, _columns(table))
    parts = {
        column: in_order(child_table, [read_part(child_table, child) for child in getattr(row, column)])
        for column, child_table in child_columns(table).items()
    }
    return Part(table, columns, parts, row.uuid)


def in_order(table: Table, parts: list[Part]) -> dict[Key, Part]:
    """Sort rows of one table into their stored order, and return them as a dictionary."""
    return index_by_key(table, sorted(parts, key=lambda part: part.columns.get(table.order, 0)))
