"""The database transaction that stores a prepared change of a topology, with its history.

A topology has two counters. Its generation is the version that users see in the history. Its revision rises
whenever its database rows change, even if only a line number differs. The `sources` of a topology give the
'file:line' at which each object is defined.

The writing daemon chooses the UUIDs of its rows, so it need not decode them when the server sends them back.

A transaction contains only the rows that differ. If another daemon wrote the topology last, however, every
row is rebuilt for the comparison, because an older release may have left newer columns empty.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, NamedTuple
from uuid import UUID

from vswitchctl.errors import NotFound
from vswitchctl.intent.joined_nics.reservations import reserve_displaced
from vswitchctl.intent.joined_nics.rows import guard_unchanged_joined_nics
from vswitchctl.intent.joined_nics.seals import follow_change
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.reports.status_commands import await_removal
from vswitchctl.intent.tokens.commands import EndedTokens, find_ended_tokens
from vswitchctl.intent.topologies.changed_rows import can_edit_rows, edit_rows, rebuild_rows
from vswitchctl.intent.topologies.concurrent_writes import refuse_outdated
from vswitchctl.intent.topologies.confirmations import (
    end_confirmation_operations,
    refuse_unconfirmed,
    require_unconfirmed,
    revocation_operations,
    start_confirmation_operations,
    unconfirmed_at,
)
from vswitchctl.intent.topologies.freed_numbers import freed_operations
from vswitchctl.intent.topologies.history import (
    ONLY_TEXT,
    Form,
    adapt_patch_to_sources,
    create_patch,
    entity_summary,
    form_of,
    forms_of,
    outline_of,
    summary,
    undo_patch,
)
from vswitchctl.intent.topologies.history_rows import (
    UNCONFIRMED,
    Step,
    StoredHistory,
    add_generation_operations,
    next_generation,
    record_file_operations,
    replace_patch_operations,
)
from vswitchctl.intent.topologies.line_shifts import (
    LineShifts,
    find_shifts,
    shift_columns,
    valid_shifts_text,
)
from vswitchctl.intent.topologies.prepared import Prepare, Prepared
from vswitchctl.intent.topologies.row_decoding import row_sources, sources_of
from vswitchctl.intent.topologies.row_diff import Operation, operations, revision_guard
from vswitchctl.intent.topologies.rows import Part
from vswitchctl.intent.topologies.text_rows import (
    NO_TEXT,
    EncryptedText,
    has_digest,
    have_same_text,
    text_operations,
)
from vswitchctl.intent.topologies.upgrade_rows import change_as_written, upgrade_columns, with_keys_of
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite
from vswitchctl.model.state.intent import GenerationKind, Origin, Stored, Unconfirmed
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.topology.addresses.automatic import changed_addresses
from vswitchctl.topology.change_set import SECTIONS, ChangeSet, flat_sources, source_changes
from vswitchctl.topology.object_reuse import POLICY_SECTIONS, shares_layout
from vswitchctl.topology.revoked_keys import list_removed_keys
from vswitchctl.topology.upgrade_keys import as_written


@dataclass(frozen=True, slots=True)
class TopologyWrite:
    """A request to change a topology in one transaction."""

    name: str
    prepare: Prepare
    """Prepares the change. It runs again if another client writes first."""
    document_size: int | None = None
    """The number of objects in a complete document, or None if the request changes a single entity."""
    expected_generation: int | None = None
    """The generation to replace, or 0 if the topology must be new."""
    text: EncryptedText | None = None
    """The file from which the document was parsed. A rollback uses the text of its generation instead."""
    text_matches: int = 0
    """A generation that has the same `text`, although the digests may differ, as they do for two paths."""
    origin: Origin | None = None
    """The origin of a complete document. A change of a single entity is always an edit."""
    confirm: int | None = None
    """The number of seconds after which the change is rolled back unless it is confirmed."""
    rolled_back_to: int | None = None
    unconfirmed: bool = False
    """True for an automatic rollback, which raises NotFound if the change has been confirmed."""
    announce: Callable[[Stored], None] | None = None
    """Gets a new generation just before each attempt to store it, and must not block."""
    revoked_client: str = ""
    """The VPN client whose key is revoked. A running timer continues, and does not bring that key back."""


class Written(NamedTuple):
    """The stored topology, and the row and the revision for `Replica.wrote`."""

    stored: Stored
    row: UUID | None
    revision: int


class _ShiftedChange(NamedTuple):
    """A change as it is written to the rows.

    `shifts` has the encoded line shifts. `change` and `after` have the 'file:line' values of the rows,
    which give the real locations only after the shifts are added.
    """

    shifts: str
    change: ChangeSet
    after: Stored


class _NewRows(NamedTuple):
    """The rows of the changed topology, which still have the old revision."""

    rows: Part
    shifts: str
    sources: Mapping[str, str]


class _HistoryLabel(NamedTuple):
    kind: GenerationKind
    text: str


class WriteCommand(UserWrite):
    """Prepares a change, and stores it with its history. The result is a `Written`."""

    def __init__(self, replica: Replica, host: str, request: TopologyWrite) -> None:
        self._replica = replica
        self._host = host
        self._user = ACTING.get()
        self._request = request
        self._name = request.name
        self.is_document = request.document_size is not None
        self.entities = request.document_size or 0

    def build(self, tables: Any) -> Outcome:
        old_rows = self._replica.part(self._name)
        before = self._replica.stored(self._name)
        old_generation = old_rows.columns["generation"] if old_rows is not None else 0
        waiting = unconfirmed_at(tables, self._name, old_generation)
        self._check_preconditions(before, old_generation, waiting)
        prepared = self._request.prepare(self._replica.basis(self._name))

        past = self._replica.past(self._name)
        changes_topology = _changes_topology(before, prepared.after)
        is_new_generation = changes_topology or self._changes_text(past, old_generation)
        generation = next_generation(old_generation, past) if is_new_generation else old_generation
        old_revision = old_rows.columns["revision"] if old_rows is not None else 0
        written_before, written = change_as_written(before, prepared)
        rows, shifts, sources = self._build_rows(written, written_before, old_rows, generation, old_revision)
        after = replace(prepared.after, generation=generation, sources=sources)

        transaction = self._confirmation_operations(waiting, old_generation, before, after)
        rows_differ = rows != old_rows
        revision = old_revision + 1 if rows_differ else old_revision
        if rows_differ:
            rows.columns["revision"] = revision
            rows.columns |= shift_columns(shifts, revision)
            transaction += self._address_guards(tables, before, after)
            transaction += operations(rows, old_rows)
            ended_tokens = self._ended_tokens(tables, before, after)
            transaction += ended_tokens.operations()
            transaction += self._history_operations(
                written.change, written_before, as_written(after), past, ended_tokens
            )
        elif old_rows is not None:
            # No row changes, but the transaction must still fail after a concurrent write.
            transaction.append(revision_guard(old_rows))
        if before is not None and changes_topology:
            transaction += self._follow_up_operations(tables, prepared, before, after)
        is_in_history = is_new_generation or (past is not None and past.fits(generation))
        text = self._request.text
        if text == EncryptedText() and is_new_generation and not changes_topology:
            text = NO_TEXT
        is_idle_rollback = self._request.rolled_back_to is not None and not is_new_generation
        if text is not None and is_in_history and not is_idle_rollback:
            transaction += text_operations(text, generation, past)
        if self._request.origin == "file" and past is not None and is_in_history and not is_new_generation:
            transaction += record_file_operations(past)

        if is_new_generation and self._request.announce is not None:
            self._request.announce(after)
        if old_rows is None:
            self._replica.expect(rows)
        if not rows_differ and not self.is_document:
            # Without a row, `Replica.wrote` records nothing. That is right for a partial update that changed
            # nothing, because it has not filled the columns that an older release may have left empty.
            return Outcome(transaction, Written(after, row=None, revision=revision))
        row_uuid = rows.row if old_rows is None else old_rows.row
        return Outcome(transaction, Written(after, row=row_uuid, revision=revision))

    def _changes_text(self, past: StoredHistory | None, generation: int) -> bool:
        """Check whether the request gives the unchanged topology of `generation` another text."""
        request = self._request
        if request.text is None or past is None or not past.fits(generation):
            return False
        if request.rolled_back_to is not None:
            return not have_same_text(past, generation, request.rolled_back_to)
        if request.text_matches == generation or not request.text.digest:
            return False
        return not has_digest(past, generation, request.text.digest)

    def _build_rows(
        self,
        prepared: Prepared,
        before: Stored | None,
        old_rows: Part | None,
        generation: int,
        old_revision: int,
    ) -> _NewRows:
        """Encode the changed topology, by editing its old rows if possible and otherwise from scratch."""
        shifted = self._shift_lines(prepared.change, prepared.after, old_rows)
        kept_sources = None  # An edit of a single entity keeps the sources. Otherwise, the rows supply them.
        if (
            old_rows is not None
            and before is not None
            and self._can_edit(shifted.change, old_rows, before, prepared.after)
        ):
            rows = edit_rows(old_rows, before.topology, shifted.change, shifted.after)
            if not self.is_document:
                kept_sources = before.sources
        else:
            reuse = old_rows is not None and self._replica.is_complete(old_rows)
            rows = rebuild_rows(old_rows, shifted.after, reuse=reuse)
        rows.columns = {**rows.columns, "generation": generation, "revision": old_revision}
        rows.columns |= shift_columns(shifted.shifts, old_revision)
        rows.columns |= upgrade_columns(prepared.after, generation)
        sources = sources_of(rows) if kept_sources is None else kept_sources
        return _NewRows(rows, shifted.shifts, sources)

    def _address_guards(self, tables: Any, before: Stored | None, after: Stored) -> list[Operation]:
        """Return the guards that keep the write from assigning an address that a new VM has just received."""
        guards: list[Operation] = []
        if changed_addresses(after.topology, before.topology if before else None):
            guards += guard_unchanged_joined_nics(tables, self._name)
        return guards

    def _follow_up_operations(
        self, tables: Any, prepared: Prepared, before: Stored, after: Stored
    ) -> list[Operation]:
        """Adapt the records of freed numbers, removed hosts, reservations and migrations to a change."""
        follow_ups: list[Operation] = []
        follow_ups += freed_operations(tables, before, prepared.freed, after.generation)
        removed_hosts = before.hosts - after.hosts
        follow_ups += await_removal(self._replica, self._name, removed_hosts, after.generation)
        may_renumber = self.is_document or "networks" in prepared.change.sections
        if may_renumber and not shares_layout(after.topology, before.topology):
            follow_ups += reserve_displaced(tables, before, after, after.generation)
        if not prepared.change.is_policy_only:
            follow_ups += follow_change(self._replica, before.topology, after.topology)
        return follow_ups

    def _check_preconditions(
        self, before: Stored | None, generation: int, waiting: Unconfirmed | None
    ) -> None:
        """Check that the write is allowed in the topology's current state.

        Raises Outdated if the stored version is not the expected version, and Conflict if an earlier change
        awaits confirmation. Raises NotFound if the topology or the change to roll back does not exist.
        """
        request = self._request
        if before is None and not self.is_document:
            raise unknown_topology(self._name)
        refuse_outdated(self._name, request.expected_generation, generation)
        if request.unconfirmed:
            require_unconfirmed(waiting, self._name)
        elif request.confirm is None and request.rolled_back_to is None and not request.revoked_client:
            refuse_unconfirmed(waiting)

    def _shift_lines(self, change: ChangeSet, after: Stored, old_rows: Part | None) -> _ShiftedChange:
        """Record how far objects have moved in the topology file, to avoid rewriting their database rows."""
        if old_rows is None:
            return _ShiftedChange("", change, after)
        old_shifts = valid_shifts_text(old_rows.columns)
        old_sources = row_sources(old_rows)
        if not self.is_document or not change.sources:
            return _keep_shifts(change, after, old_shifts, old_sources)
        shifts, sources = find_shifts(flat_sources(after.sources), flat_sources(old_sources))
        if not old_shifts and not shifts.ranges:
            return _ShiftedChange("", change, after)
        change_for_rows = replace(change, sources=source_changes(sources, old_sources))
        return _ShiftedChange(shifts.encode(), change_for_rows, replace(after, sources=sources))

    def _can_edit(self, change: ChangeSet, old_rows: Part, before: Stored, after: Stored) -> bool:
        """Return whether a change can be stored without rebuilding all database rows of the topology.

        A document rebuilds them unless it changes only ACLs and groups. It also does so if an older release
        may have left columns empty.
        """
        if self.is_document and not (
            shares_layout(after.topology, before.topology) and self._replica.is_complete(old_rows)
        ):
            return False
        return can_edit_rows(change, before, after)

    def _confirmation_operations(
        self, waiting: Unconfirmed | None, old: int, before: Stored | None, after: Stored
    ) -> list[Operation]:
        """Return the OVSDB operations that start, extend or cancel the timer for an automatic rollback.

        `old` is the topology's generation before the write, which is known even if `before` is unreadable.
        """
        new = after.generation
        confirm = self._request.confirm
        client = self._request.revoked_client
        if confirm is not None and (waiting is not None or new != old):
            removed = _list_removed_keys(before, after)
            placeholder = datetime.now(UTC)  # The deadline is computed from `confirm`.
            fresh = Unconfirmed(
                self._name, new, old, placeholder, self._host, vpn_keys=tuple(removed.items())
            )
            return start_confirmation_operations(waiting, fresh, confirm)
        if waiting is not None and client:
            return revocation_operations(waiting, new, client, _list_removed_keys(before, after).get(client))
        if waiting is not None and confirm is None and self.is_document:
            return end_confirmation_operations(waiting, self._name)
        return []

    def _ended_tokens(self, tables: Any, before: Stored | None, after: Stored) -> EndedTokens:
        tenants = after.topology.tenants
        if before is not None and before.topology.tenants.keys() == tenants.keys():
            return EndedTokens()
        return find_ended_tokens(tables, self._name, tenants)

    def _history_operations(
        self,
        change: ChangeSet,
        before: Stored | None,
        after: Stored,
        past: StoredHistory | None,
        ended_tokens: EndedTokens,
    ) -> list[Operation]:
        """Return the OVSDB operations that record a change and its undo patch in the topology's history."""
        # To save space, do not record the order of all nodes and links when a single node changes.
        # If a single deleted node is restored, it therefore appears at the end of the node list.
        ordered = SECTIONS if self.is_document else {*POLICY_SECTIONS, *change.order}
        if before is None:
            old = Form()
            new = outline_of(after.topology)
        else:
            # Recompute which source locations changed, ignoring objects that do not exist.
            if after.sources is not before.sources:
                change = replace(change, sources=source_changes(after.sources, before.sources))
            if after.generation == before.generation:
                return _amend_history(change, before, after, past)
            old, new = forms_of(change, before, after.topology, ordered)
        label = self._label_change(change, before, after, summary(old, new))
        text = ended_tokens.added_to(label.text)
        previous = before.generation if before is not None else 0
        patch = with_keys_of(undo_patch(old, new, ordered), before)
        step = Step(
            topology=self._name,
            before=previous,
            number=after.generation,
            kind=label.kind,
            summary=text,
            host=self._host,
            by=self._user,
            back=patch,
            origin=self._request.origin if self.is_document else "edit",
        )
        return add_generation_operations(step, past)

    def _label_change(
        self, change: ChangeSet, before: Stored | None, after: Stored, differences: str
    ) -> _HistoryLabel:
        """Choose the kind and the summary with which the history lists a change."""
        is_text_change = not _changes_topology(before, after)
        if is_text_change:
            differences = ONLY_TEXT
        target = self._request.rolled_back_to
        if target is not None:
            prefix = unconfirmed_prefix(self._request.unconfirmed)
            return _HistoryLabel("rollback", f"{prefix}to generation {target}: {differences}")
        if before is not None and before.topology == after.topology and not is_text_change:
            if before.upgrade_keys != after.upgrade_keys:
                return _HistoryLabel("apply", "defaults of an earlier release ended")
            return _HistoryLabel("apply", "colliding conntrack zones replaced")
        if before is not None and not self.is_document:
            kind: GenerationKind = "policy" if change.is_policy_only else "apply"
            return _HistoryLabel(kind, entity_summary(change, before.topology) or differences)
        return _HistoryLabel("apply", differences)


def _keep_shifts(
    change: ChangeSet, after: Stored, old_shifts: str, old_sources: Mapping[str, str]
) -> _ShiftedChange:
    """Keep the old line shifts, except for the objects whose location the change sets."""
    kept_shifts = LineShifts.decode(old_shifts).excepting(change.sources).encode()
    sources = change.applied_sources(flat_sources(old_sources)) if kept_shifts else after.sources
    if kept_shifts == old_shifts:
        kept_shifts = old_shifts  # Use the old string object, because the caches compare by identity.
    return _ShiftedChange(kept_shifts, change, replace(after, sources=sources))


def _list_removed_keys(before: Stored | None, after: Stored) -> dict[str, str]:
    return {} if before is None else list_removed_keys(before.topology, after.topology)


def _changes_topology(before: Stored | None, after: Stored) -> bool:
    if before is None or before.upgrade_keys != after.upgrade_keys:
        return True
    return before.topology != after.topology or _is_renumbered(before, after)


def _is_renumbered(before: Stored, after: Stored) -> bool:
    """Return whether an object has lost its conntrack zone to another object, and has got a new one."""
    if after.zones is before.zones:
        return False
    return any(after.zones.get(holder, old_zone) != old_zone for holder, old_zone in before.zones.items())


def _amend_history(
    change: ChangeSet, before: Stored, after: Stored, past: StoredHistory | None
) -> list[Operation]:
    """Return the OVSDB operations that update the history after only names or lines have moved.

    That creates no generation unless the text changes too, but the latest undo patch must be adjusted to the
    new order and locations.
    """
    previous = before.generation - 1
    if past is None or not past.fits(before.generation) or previous not in past.rows:
        return []
    # If the order of all objects is unchanged, update only the line numbers in the undo patch.
    # At this point, 'nodes' in `change.entities` means that a node's interfaces were reordered.
    if not change.order and "nodes" not in change.entities:
        return replace_patch_operations(past, adapt_patch_to_sources(past.back(previous), change, before))
    old = past.form(form_of(before.topology, before.sources), previous)
    all_sources = {**flat_sources(before.sources), **change.sources}
    # An empty location in a change removes the object's location.
    sources = {path: line for path, line in all_sources.items() if line}
    return replace_patch_operations(past, create_patch(form_of(after.topology, sources), old))


def unconfirmed_prefix(unconfirmed: bool) -> str:
    """Return the text that marks an automatic rollback in the history."""
    return UNCONFIRMED if unconfirmed else ""


def unknown_topology(name: str) -> NotFound:
    """Return the error for a write to a topology that does not exist."""
    return NotFound(
        f"topology '{name}' does not exist", "to list the topologies, run: vswitchctl show topologies"
    )
