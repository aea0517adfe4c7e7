"""The database transaction that stores a prepared change of a topology, with its history."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, NamedTuple
from uuid import UUID

from vswitchctl.errors import NotFound
from vswitchctl.intent.changed_rows import can_edit_rows, edit_rows, rebuild_rows
from vswitchctl.intent.concurrent_writes import refuse_outdated
from vswitchctl.intent.confirmations import (
    end_confirmation_operations,
    refuse_unconfirmed,
    require_unconfirmed,
    start_confirmation_operations,
    unconfirmed_at,
)
from vswitchctl.intent.freed_numbers import freed_operations
from vswitchctl.intent.history import (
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
from vswitchctl.intent.history_rows import (
    Step,
    StoredHistory,
    add_generation_operations,
    next_generation,
    replace_patch_operations,
)
from vswitchctl.intent.joined_nic_rows import guard_unchanged_joined_nics
from vswitchctl.intent.line_shifts import (
    FIRST_RELEASE,
    LineShifts,
    find_shifts,
    shift_columns,
    valid_shifts_text,
)
from vswitchctl.intent.prepared import Prepare
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.reservations import reserve_displaced
from vswitchctl.intent.row_decoding import row_sources, sources_of
from vswitchctl.intent.row_diff import Operation, operations, revision_guard
from vswitchctl.intent.rows import Part
from vswitchctl.intent.seals import follow_change
from vswitchctl.intent.status_commands import await_removal
from vswitchctl.intent.text_rows import EncryptedText, text_operations
from vswitchctl.intent.token_commands import EndedTokens, find_ended_tokens
from vswitchctl.intent.write_log import Outcome, UserWrite
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.intent import GenerationKind, Stored, Unconfirmed
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.topology.addresses.automatic import changed_addresses
from vswitchctl.topology.change_set import SECTIONS, ChangeSet, flat_sources, source_changes
from vswitchctl.topology.object_reuse import POLICY_SECTIONS, shares_layout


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
    confirm: int | None = None
    """The number of seconds after which the change is rolled back unless it is confirmed."""
    rolled_back_to: int | None = None
    unconfirmed: bool = False
    """True for an automatic rollback, which raises NotFound if the change has been confirmed."""


class Written(NamedTuple):
    """The stored topology, and the row and the revision for `Replica.wrote`."""

    stored: Stored
    row: UUID | None
    revision: int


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
        change = prepared.change
        after = prepared.after

        is_new_generation = (
            before is None or before.topology != after.topology or _is_renumbered(before, after)
        )
        past = self._replica.past(self._name)
        generation = next_generation(old_generation, past) if is_new_generation else old_generation
        shifts, change_for_rows, after_for_rows = self._shift_lines(change, after, old_rows)
        if (
            old_rows is not None
            and before is not None
            and self._can_edit(change_for_rows, old_rows, before, after)
        ):
            rows = edit_rows(old_rows, before.topology, change_for_rows, after_for_rows)
            needs_sources = self.is_document
        else:
            reuse = old_rows is not None and self._replica.is_complete(old_rows)
            rows = rebuild_rows(old_rows, after_for_rows, reuse=reuse)
            needs_sources = True
        revision = old_rows.columns["revision"] if old_rows is not None else 0
        rows.columns = {**rows.columns, "generation": generation, "revision": revision}
        rows.columns |= shift_columns(shifts, revision)
        sources = sources_of(rows) if needs_sources or before is None else before.sources
        after = replace(after, generation=generation, sources=sources)

        transaction = self._confirmation_operations(waiting, old_generation, generation)
        rows_differ = rows != old_rows
        if rows_differ:
            revision += 1
            rows.columns["revision"] = revision
            rows.columns |= shift_columns(shifts, revision)
            if changed_addresses(after.topology, before.topology if before else None):
                # Otherwise, the write could assign an address that a new VM has just received.
                transaction += guard_unchanged_joined_nics(tables, self._name)
            transaction += operations(rows, old_rows)
            ended_tokens = self._ended_tokens(tables, before, after)
            transaction += ended_tokens.operations()
            transaction += self._history_operations(change, before, after, past, ended_tokens)
        elif old_rows is not None:
            transaction.append(revision_guard(old_rows))  # A daemon before 0.9.0 does not log its writes.
        if before is not None and is_new_generation:
            transaction += freed_operations(tables, before, prepared.freed, generation)
            transaction += await_removal(self._replica, self._name, before.hosts - after.hosts, generation)
            if self.is_document and not shares_layout(after.topology, before.topology):
                transaction += reserve_displaced(tables, before, after, generation)
            if not change.is_policy_only:
                transaction += follow_change(self._replica, before.topology, after.topology)
        if self._request.text is not None and (
            is_new_generation or (past is not None and past.fits(generation))
        ):
            transaction += text_operations(self._request.text, generation, past)
        if old_rows is None:
            self._replica.expect(rows)
        # Without a row, `Replica.wrote` records nothing. That is right for a partial update that changed
        # nothing, because it has not filled the columns that an older release may have left empty.
        row = (old_rows or rows).row if rows_differ or self.is_document else None
        return Outcome(transaction, Written(after, row, revision))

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
        elif request.confirm is None and request.rolled_back_to is None:
            refuse_unconfirmed(waiting)

    def _shift_lines(
        self, change: ChangeSet, after: Stored, old_rows: Part | None
    ) -> tuple[str, ChangeSet, Stored]:
        """Record how far objects have moved in the topology file, to avoid rewriting their database rows.

        Return the encoded line offsets, and `change` and `after` with the 'file:line' values for the rows.
        """
        if old_rows is None:
            return "", change, after
        old_text = valid_shifts_text(old_rows.columns)
        stored = row_sources(old_rows)
        if self.is_document and any(
            parse_version(row.version) < FIRST_RELEASE for row in self._replica.hosts()
        ):
            # An older daemon ignores line shifts, so every row must contain its real line.
            shifts = LineShifts()
            sources = after.sources
        elif self.is_document and change.sources:
            shifts, sources = find_shifts(flat_sources(after.sources), flat_sources(stored))
        else:
            text = LineShifts.decode(old_text).excepting(change.sources).encode()
            sources = change.applied_sources(flat_sources(stored)) if text else after.sources
            if text == old_text:
                text = old_text  # Keep the same object, so that the data derived from it stays cached.
            return text, change, replace(after, sources=sources)
        if not old_text and not shifts.ranges:
            return "", change, after
        change = replace(change, sources=source_changes(sources, stored))
        return shifts.encode(), change, replace(after, sources=sources)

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

    def _confirmation_operations(self, waiting: Unconfirmed | None, old: int, new: int) -> list[Operation]:
        """Return the OVSDB operations that start, extend or cancel the timer for an automatic rollback.

        `old` and `new` are the topology's version numbers before and after the write.
        """
        confirm = self._request.confirm
        if confirm is not None and (waiting is not None or new != old):
            # The deadline is computed from `confirm`, so `until` is only a placeholder.
            fresh = Unconfirmed(
                self._name, generation=new, back=old, until=datetime.now(UTC), host=self._host
            )
            return start_confirmation_operations(waiting, fresh, confirm)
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
        kind: GenerationKind = "apply"
        text = summary(old, new)
        target = self._request.rolled_back_to
        if target is not None:
            kind = "rollback"
            text = f"{unconfirmed_prefix(self._request.unconfirmed)}to generation {target}: {text}"
        elif before is not None and before.topology == after.topology:
            text = "colliding conntrack zones replaced"
        elif before is not None and not self.is_document:
            kind = "policy" if change.is_policy_only else "apply"
            text = entity_summary(change, before.topology) or text
        text = ended_tokens.added_to(text)
        previous = before.generation if before is not None else 0
        patch = undo_patch(old, new, ordered)
        step = Step(
            topology=self._name,
            before=previous,
            number=after.generation,
            kind=kind,
            summary=text,
            host=self._host,
            by=self._user,
            back=patch,
        )
        return add_generation_operations(step, past)


def _is_renumbered(before: Stored, after: Stored) -> bool:
    """Return whether an object has lost its conntrack zone to another object, and has got a new one."""
    zones = after.zones
    return zones is not before.zones and any(
        zones.get(user, zone) != zone for user, zone in before.zones.items()
    )


def _amend_history(
    change: ChangeSet, before: Stored, after: Stored, past: StoredHistory | None
) -> list[Operation]:
    """Return the OVSDB operations that update the history after a topology file was only rearranged.

    Moving definitions within the file creates no new version of the topology. However, the latest undo patch
    must be adjusted to the new order and line numbers.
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
    sources = {path: line for path, line in all_sources.items() if line}
    return replace_patch_operations(past, create_patch(form_of(after.topology, sources), old))


def unconfirmed_prefix(unconfirmed: bool) -> str:
    """Return the text that marks an automatic rollback in the history."""
    return "not confirmed in time: " if unconfirmed else ""


def unknown_topology(name: str) -> NotFound:
    """Return the error for a write to a topology that does not exist."""
    return NotFound(
        f"topology '{name}' does not exist", "to list the topologies, run: vswitchctl show topologies"
    )
