"""The database transaction that writes a whole topology or single objects, such as nodes or ACLs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, NamedTuple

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
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.device_claims import Claims
from vswitchctl.intent.history import (
    NOUNS,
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
from vswitchctl.intent.line_shifts import (
    FIRST_RELEASE,
    LineShifts,
    find_shifts,
    shift_columns,
    valid_shifts_text,
)
from vswitchctl.intent.member_rows import guard_unchanged_members, member_addresses
from vswitchctl.intent.own_rows import read_members
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.row_decoding import row_sources, sources_of
from vswitchctl.intent.row_diff import Operation, operations
from vswitchctl.intent.rows import Part
from vswitchctl.intent.status_commands import await_removal
from vswitchctl.intent.text_rows import EncryptedText, text_operations
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.intent import GenerationKind, Stored, Unconfirmed
from vswitchctl.model.topology import Topology, count_of
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.topology.addresses.automatic import changed_addresses, with_chosen_addresses
from vswitchctl.topology.change_set import (
    SECTIONS,
    ChangeSet,
    document_change_set,
    flat_sources,
    source_changes,
)
from vswitchctl.topology.object_reuse import POLICY_SECTIONS, shares_layout
from vswitchctl.topology.standalone_nodes import select_node_sources, standalone_nodes, with_standalone_nodes


@dataclass(frozen=True)
class DocumentWrite:
    """A request to store a complete topology. Only the differences from the stored copy are written."""

    topology: Topology
    sources: Mapping[str, str]
    exact: bool = False
    """If true, nodes that were added outside the topology file are deleted instead of preserved."""
    text: EncryptedText | None = None


@dataclass(frozen=True)
class EntityWrite:
    """A request to change individual objects of an existing topology, such as nodes or ACLs.

    The callback `make_change` computes the change from the stored topology, and `check` validates the change.
    Both callbacks run again if another client writes first.
    """

    topology: str
    make_change: Callable[[Stored], ChangeSet]
    check: Callable[[Stored, ChangeSet], None] = lambda *_: None
    """A callback that can reject the change by raising an error. It runs only if the topology changes."""
    reads_members: bool = True
    """True if computing the change requires the list of VM NICs that were attached through libvirt.

    `make_change` and `check` then receive the list in `Stored.members`. If the list changes during the write,
    the write is retried.
    """


class _Change(NamedTuple):
    """A change to a topology, and its result. `sources` maps each object to its 'file:line'."""

    change_set: ChangeSet
    topology: Topology
    sources: Mapping[str, str]


class WriteCommand(IntentCommand):
    """Writes a topology change to the database, and records the change in the history.

    The result is the stored topology. If another client writes first, the command runs again on the updated
    data. `IntentDatabase.write` describes the options and the errors.
    """

    def __init__(
        self,
        replica: Replica,
        host: str,
        request: DocumentWrite | EntityWrite,
        expected_generation: int | None = None,
        *,
        rolled_back_to: int | None = None,
        confirm: int | None = None,
        unconfirmed: bool = False,
    ) -> None:
        self._replica = replica
        self._host = host
        self._user = ACTING.get()
        self._request = request
        self._expected = expected_generation
        self._rolled_back_to = rolled_back_to
        self._confirm = confirm
        self._unconfirmed = unconfirmed
        self._tried = False
        self.is_document = isinstance(request, DocumentWrite)
        if isinstance(request, DocumentWrite):
            self._name, self.entities = request.topology.name, count_of(request.topology)
        else:
            self._name = request.topology

    def run_idl(self, txn: Any) -> None:
        old_rows, before = self._replica.part(self._name), self._replica.stored(self._name)
        old_generation = old_rows.columns["generation"] if old_rows is not None else 0
        waiting = unconfirmed_at(self._replica.tables, self._name, old_generation)
        request = self._request
        if isinstance(request, DocumentWrite):
            change = self._document_change(request, before)
        else:
            before = self._existing(request, before)
            change = _entity_change(request, before)
        is_new = before is None or before.topology != change.topology
        # Skip the precondition check if a retry finds that the change is already stored.
        # An earlier attempt may have stored the change even though the server's reply was lost.
        if is_new or not self._tried:
            self._check_preconditions(change.change_set, before, old_generation, waiting)
        self._tried = True
        if is_new and before is not None and isinstance(request, EntityWrite):
            request.check(before, change.change_set)

        past = self._replica.past(self._name)
        generation = next_generation(old_generation, past) if is_new else old_generation
        shifts, row_change = self._shift_lines(change, old_rows)
        rows, after = self._build_rows(row_change, old_rows, before)
        self.revision = old_rows.columns["revision"] if old_rows is not None else 0
        rows.columns = {**rows.columns, "generation": generation, "revision": self.revision}
        rows.columns |= shift_columns(shifts, self.revision)
        if self.is_document or before is None or after.sources is not before.sources:
            after = replace(after, sources=sources_of(rows))
        self.result = after = replace(after, generation=generation)
        transaction = self._confirmation_operations(waiting, old_generation, generation)
        rows_differ = rows != old_rows
        if rows_differ:
            rows.columns["revision"] = self.revision = self.revision + 1
            rows.columns |= shift_columns(shifts, self.revision)
            dropped_hosts = before.hosts - after.hosts if before is not None else frozenset[str]()
            transaction += self._member_guards(before, after)
            transaction += operations(rows, old_rows)
            transaction += self._history_operations(change.change_set, before, after, past)
            if dropped_hosts:
                transaction += await_removal(self._replica, self._name, dropped_hosts, generation)
        has_history = is_new or (past is not None and past.fits(generation))
        if isinstance(request, DocumentWrite) and request.text is not None and has_history:
            transaction += text_operations(request.text, generation, past)
        for operation in transaction:
            txn.add_op(operation)
        if old_rows is None:
            self._replica.expect(rows)
        # Remember the topology's row UUID, which the caller passes to `Replica.wrote`.
        # If a partial update changed nothing, there is no write to record, so store None.
        self.row = (old_rows or rows).row if rows_differ or self.is_document else None

    def _document_change(self, request: DocumentWrite, before: Stored | None) -> _Change:
        """Compute the changes that turn the stored topology into the requested topology.

        This method also assigns the automatic IP addresses. Nodes that were added outside the topology file
        are deleted only if `request.exact` is true.
        """
        topology, sources = request.topology, request.sources
        if (
            before is not None
            and not request.exact
            and (standalone := standalone_nodes(topology, before.topology))
        ):
            topology = with_standalone_nodes(topology, before.topology)
            sources = {**select_node_sources(frozenset(standalone), before.sources), **sources}
        used_addresses = member_addresses(self._replica.tables, self._name)
        topology = with_chosen_addresses(topology, before.topology if before else None, used_addresses)
        change_set = document_change_set(
            before or Stored(Topology(name=self._name), 0, {}), topology, sources
        )
        return _Change(change_set, topology, sources)

    def _existing(self, request: EntityWrite, stored: Stored | None) -> Stored:
        """Return the stored topology, or raise NotFound if the topology does not exist.

        If the request needs the NICs that joined through libvirt, the result includes them.
        """
        if stored is None:
            raise unknown_topology(self._name)
        if not request.reads_members:
            return stored
        return replace(stored, members=read_members(self._replica.tables).get(self._name, ()))

    def _check_preconditions(
        self, change: ChangeSet, before: Stored | None, generation: int, waiting: Unconfirmed | None
    ) -> None:
        """Check that the write is allowed in the topology's current state.

        Raises Outdated if the stored version is not the expected version, and Conflict if an earlier change
        awaits confirmation. Raises NotFound if an object to delete or a change to roll back does not exist.
        """
        refuse_outdated(self._name, self._expected, generation)
        if before is not None:
            _refuse_missing_entities(change, before.topology)
        if self._unconfirmed:
            require_unconfirmed(waiting, self._name)
        elif self._confirm is None and self._rolled_back_to is None:
            refuse_unconfirmed(waiting)

    def _shift_lines(self, change: _Change, old_rows: Part | None) -> tuple[str, _Change]:
        """Record how far objects have moved in the topology file, to avoid rewriting their database rows.

        Return the encoded line offsets, and `change` with the 'file:line' values to store in the rows.
        """
        if old_rows is None:
            return "", change
        old_text, stored = valid_shifts_text(old_rows.columns), row_sources(old_rows)
        moved = change.change_set.sources
        if self.is_document and any(
            parse_version(row.version) < FIRST_RELEASE for row in self._replica.hosts()
        ):
            shifts, sources = LineShifts(), change.sources
        elif self.is_document and moved:
            shifts, sources = find_shifts(flat_sources(change.sources), flat_sources(stored))
        else:
            text = LineShifts.decode(old_text).excepting(moved).encode()
            sources = change.change_set.applied_sources(flat_sources(stored)) if text else change.sources
            return old_text if text == old_text else text, change._replace(sources=sources)
        if not old_text and not shifts.ranges:
            return "", change
        change_set = replace(change.change_set, sources=source_changes(sources, stored))
        return shifts.encode(), _Change(change_set, change.topology, sources)

    def _build_rows(
        self, change: _Change, old_rows: Part | None, before: Stored | None
    ) -> tuple[Part, Stored]:
        def read_claims() -> Claims:
            return Claims.of(self._replica.others(self._name))

        if old_rows is None or before is None or not self._can_edit(change, old_rows, before):
            reuse = old_rows is not None and self._replica.is_complete(old_rows)
            return rebuild_rows(
                old_rows, before, change.topology, change.sources, self._host, read_claims(), reuse=reuse
            )
        rows, after = edit_rows(
            old_rows, before, change.change_set, change.topology, change.sources, read_claims
        )
        return rows, replace(after, members=())

    def _can_edit(self, change: _Change, old_rows: Part, before: Stored) -> bool:
        """Return whether a change can be stored without rebuilding all database rows of the topology.

        A write of a whole topology needs a full rebuild in two cases:
        - An older release may have left columns empty.
        - More than ACLs and groups changed. Allocated values such as VLAN tags must then match the plan.
        """
        if self.is_document and not (
            shares_layout(change.topology, before.topology) and self._replica.is_complete(old_rows)
        ):
            return False
        return can_edit_rows(change.change_set, before.topology)

    def _member_guards(self, before: Stored | None, after: Stored) -> Iterable[Operation]:
        """Return OVSDB operations that abort the write if the topology's VM NICs change concurrently.

        Otherwise, the write could assign an IP address that a new VM has just received.
        """
        if isinstance(self._request, EntityWrite):
            is_needed = self._request.reads_members
        else:
            is_needed = bool(changed_addresses(after.topology, before.topology if before else None))
        return guard_unchanged_members(self._replica.tables, self._name) if is_needed else ()

    def _confirmation_operations(self, waiting: Unconfirmed | None, old: int, new: int) -> list[Operation]:
        """Return the OVSDB operations that start, extend or cancel the timer for an automatic rollback.

        `old` and `new` are the topology's version numbers before and after the write.
        """
        if self._confirm is not None and (waiting is not None or new != old):
            return start_confirmation_operations(
                waiting, Unconfirmed(self._name, new, old, datetime.now(UTC), self._host), self._confirm
            )
        if waiting is not None and self._confirm is None and self.is_document:
            return end_confirmation_operations(waiting, self._name)
        return []

    def _history_operations(
        self, change: ChangeSet, before: Stored | None, after: Stored, past: StoredHistory | None
    ) -> list[Operation]:
        """Return the OVSDB operations that record a change and its undo patch in the topology's history."""
        # To save space, do not record the order of all nodes and links when a single node changes.
        # If a single deleted node is restored, it therefore appears at the end of the node list.
        ordered = SECTIONS if self.is_document else {*POLICY_SECTIONS, *change.order}
        if before is None:
            old, new = Form(), outline_of(after.topology)
        else:
            # Recompute which source locations changed, ignoring objects that do not exist.
            if after.sources is not before.sources:
                change = replace(change, sources=source_changes(after.sources, before.sources))
            if after.generation == before.generation:
                return _amend_history(change, before, after, past)
            old, new = forms_of(change, before, after.topology, ordered)
        kind: GenerationKind = "apply"
        text = summary(old, new)
        if self._rolled_back_to is not None:
            kind = "rollback"
            text = f"{unconfirmed_prefix(self._unconfirmed)}to generation {self._rolled_back_to}: {text}"
        elif before is not None and not self.is_document:
            kind = "policy" if change.is_policy_only else "apply"
            text = entity_summary(change, before.topology) or text
        previous, patch = before.generation if before is not None else 0, undo_patch(old, new, ordered)
        return add_generation_operations(
            Step(self._name, previous, after.generation, kind, text, self._host, self._user, patch), past
        )


def _entity_change(request: EntityWrite, before: Stored) -> _Change:
    change_set = request.make_change(before)
    return _Change(
        change_set, change_set.applied(before.topology), change_set.applied_sources(before.sources)
    )


def _refuse_missing_entities(change: ChangeSet, topology: Topology) -> None:
    """Raise NotFound if the change deletes an object, such as a node or an ACL, that does not exist."""
    for section, entities in change.entities.items():
        for name, entity in entities.items():
            if entity is None and section != "links" and name not in getattr(topology, section):
                raise NotFound(f"topology '{topology.name}' has no {NOUNS[section]} named '{name}'", "")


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
    sources = {
        path: line for path, line in {**flat_sources(before.sources), **change.sources}.items() if line
    }
    return replace_patch_operations(past, create_patch(form_of(after.topology, sources), old))


def unconfirmed_prefix(unconfirmed: bool) -> str:
    """Return the text that marks an automatic rollback in the history."""
    return "not confirmed in time: " if unconfirmed else ""


def unknown_topology(name: str) -> NotFound:
    """Return the error for a write to a topology that does not exist."""
    return NotFound(
        f"topology '{name}' does not exist", "to list the topologies, run: vswitchctl show topologies"
    )
