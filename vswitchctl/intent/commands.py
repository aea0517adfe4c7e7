"""Commands on the intent database: each is one transaction, computed on the replica.

`run_idl` runs again whenever another client was faster, on the replica with that client's change.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from vswitchctl.errors import InternalError, InvalidTopology, NotFound
from vswitchctl.intent.allocation import (
    allocate_meters,
    allocate_rules,
    allocate_tags,
    allocate_vnis,
    allocate_zones,
)
from vswitchctl.intent.concurrent_writes import refuse_outdated
from vswitchctl.intent.confirmations import (
    awaited,
    refuse_unconfirmed,
    require_unconfirmed,
    settled,
    unconfirmed_at,
)
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.device_claims import Claims, check_claims
from vswitchctl.intent.history import (
    DESTROYED_KEPT,
    Form,
    contents,
    difference,
    form_of,
    forms_of,
    outline_of,
    said_of,
    summary,
    undo_of,
    undo_of_move,
)
from vswitchctl.intent.member_rows import member_addresses, unchanged_members
from vswitchctl.intent.operations import Operation, at_revision, operations
from vswitchctl.intent.past import Past, Step, added, forgotten, moved, next_number
from vswitchctl.intent.policy_rows import new_parts, of_policy, with_policy
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.rows import (
    NETWORKS,
    Part,
    entity_part,
    meters_of,
    place_rules,
    sources_of,
    to_part,
    with_child,
    without_child,
    zones_of,
)
from vswitchctl.intent.sources import changed_sources
from vswitchctl.intent.tables import ACL, APPLIED, TOPOLOGY, Value
from vswitchctl.model.state.intent import GenerationKind, PolicyChange, Stored, Unconfirmed
from vswitchctl.model.topology import Topology, count_of
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.model.views.common import Status
from vswitchctl.topology.addresses.automatic import changed_addresses, with_chosen_addresses
from vswitchctl.topology.sharing import shares_layout
from vswitchctl.topology.standalone_nodes import sources_at, standalone_nodes, with_standalone_nodes


class WriteTopologyCommand(IntentCommand):
    """Make the stored rows match a topology; rows that match already are left alone. result: Stored.

    Raises Conflict, InvalidTopology.
    """

    def __init__(
        self,
        replica: Replica,
        host: str,
        topology: Topology,
        sources: Mapping[str, str],
        expected_generation: int | None,
        rolled_back_to: int | None = None,
        confirm: int | None = None,
        unconfirmed: bool = False,
        exact: bool = False,
    ) -> None:
        """rolled_back_to: for a roll-back, the generation that the document comes from.

        confirm, unconfirmed, exact: see `IntentDatabase.write`.
        """
        self._replica = replica
        self._host = host
        self._by = ACTING.get()
        self._document = self._topology = topology
        self._rolled_back_to = rolled_back_to
        self._confirm = confirm
        self._unconfirmed = unconfirmed
        self._exact = exact
        self.entities = count_of(topology)
        self._sources = self._given_sources = sources
        self._expected = expected_generation
        self._tried = False

    def run_idl(self, txn: Any) -> None:
        name = self._topology.name
        part, stored, past = self._replica.part(name), self._replica.stored(name), self._replica.past(name)
        self._complete(stored)
        generation = part.columns["generation"] if part is not None else 0
        unchanged = stored is not None and stored.topology == self._topology
        # A second run that finds its own change followed one with a lost reply.
        is_stored = self._tried and unchanged
        if not is_stored:
            refuse_outdated(name, self._expected, generation)
        waiting = unconfirmed_at(self._replica.tables, name, generation)
        if not is_stored:
            self._check_confirmation(waiting)
        self._tried = True
        numbered = generation if unchanged else next_number(generation, past)
        desired = self._edited(part, stored, numbered) or self._whole(part, stored, numbered)
        desired.columns["revision"] = revision = part.columns["revision"] if part is not None else 0
        for operation in self._confirmation(waiting, generation):
            txn.add_op(operation)
        self.revision = revision
        if desired != part:
            desired.columns["revision"] = self.revision = revision + 1
            noted = self._moved(stored, past) if unchanged else self._noted(stored, past)
            dropped = stored.hosts - self.result.hosts if stored is not None else frozenset[str]()
            awaited = _awaited(self._replica, name, dropped, self.result.generation)
            fresh = changed_addresses(self._topology, stored.topology if stored else None)
            guards = unchanged_members(self._replica.tables, name) if fresh else ()
            for operation in (*guards, *operations(desired, part), *noted, *awaited):
                txn.add_op(operation)
            if part is None:
                self._replica.expect(desired)
        self.row = (part or desired).row

    def _edited(self, part: Part | None, stored: Stored | None, generation: int) -> Part | None:
        """The rows where only groups and ACLs differ from the stored ones, else None. Sets `result`."""
        if part is None or stored is None or not shares_layout(self._topology, stored.topology):
            return None
        if not self._replica.is_complete(part):
            return None
        moved = changed_sources(self._sources, stored.sources)
        if not of_policy(moved):
            return None
        places = allocate_rules(self._topology, stored)
        rows = with_policy(part, stored, self._topology, self._sources, moved, places)
        for child in new_parts(rows, part):
            check_texts(child)
        rows.columns = {**part.columns, "generation": generation}
        self.result = replace(
            stored,
            topology=self._topology,
            generation=generation,
            sources=sources_of(rows),
            places=places,
        )
        return rows

    def _whole(self, part: Part | None, stored: Stored | None, generation: int) -> Part:
        """The rows of the whole topology. Sets `result`. Raises Conflict, InvalidTopology."""
        home = (part.columns["home"] if part is not None else "") or self._host
        claimed = Claims.of(self._replica.others(self._topology.name))
        check_claims(self._topology, home, claimed)
        tags = allocate_tags(self._topology, _numbers(part, "tag"))
        taken = claimed.zones(home)
        zones = allocate_zones(self._topology, zones_of(part) if part is not None else {}, taken)
        meters = allocate_meters(self._topology, meters_of(part) if part is not None else {})
        vnis = allocate_vnis(self._topology, _numbers(part, "tunnel_key"), claimed.vnis())
        places = allocate_rules(self._topology, stored)
        rows = to_part(self._topology, self._sources, tags, home, part, zones, meters, vnis, places)
        check_texts(rows)
        rows.columns["generation"] = generation
        self.result = Stored(
            self._topology, generation, tags, sources_of(rows), zones, meters, vnis, home, places=places
        )
        return rows

    def _complete(self, stored: Stored | None) -> None:
        """Add what a file leaves to the database: chosen addresses, and nodes that were added one by one."""
        former = stored.topology if stored is not None and not self._exact else None
        topology = with_standalone_nodes(self._document, former)
        self._sources = self._given_sources
        if stored is not None and topology is not self._document:
            names = frozenset(standalone_nodes(self._document, former))
            self._sources = {**sources_at(names, stored.sources), **self._given_sources}
        taken = member_addresses(self._replica.tables, topology.name)
        self._topology = with_chosen_addresses(topology, stored.topology if stored else None, taken)

    def _check_confirmation(self, waiting: Unconfirmed | None) -> None:
        """Raises NotFound, Conflict."""
        if self._unconfirmed:
            require_unconfirmed(waiting, self._topology.name)
        elif self._confirm is None and self._rolled_back_to is None:
            refuse_unconfirmed(waiting)

    def _confirmation(self, waiting: Unconfirmed | None, before: int) -> list[Operation]:
        """Operations on what awaits its confirmation. A document that is stored already waits for none."""
        name, now = self._topology.name, self.result.generation
        if self._confirm is not None and (waiting is not None or now != before):
            fresh = Unconfirmed(name, now, before, datetime.now(UTC), self._host)
            return awaited(waiting, fresh, self._confirm)
        return settled(waiting, name) if waiting is not None and self._confirm is None else []

    def _noted(self, before: Stored | None, past: Past | None) -> list[Operation]:
        """Operations that record a new generation. before: None where nothing valid is stored."""
        generation = before.generation if before is not None else 0
        if before is None:
            old, new = Form(), outline_of(self._topology)
        else:
            old, new = forms_of(before, self._topology, self.result.sources)
        said = summary(old, new)
        if self._rolled_back_to is not None:
            said = f"{_not_confirmed(self._unconfirmed)}to generation {self._rolled_back_to}: {said}"
        kind: GenerationKind = "apply" if self._rolled_back_to is None else "rollback"
        step = Step(
            self._topology.name, generation, self.result.generation, kind, said, self._host, self._by,
            difference(new, old),
        )  # fmt: skip
        return added(step, past)

    def _moved(self, before: Stored | None, past: Past | None) -> list[Operation]:
        """Operations for an unchanged generation with other sources, or names in another order."""
        if before is None or past is None or not past.fits(before.generation):
            return []
        former = before.generation - 1
        if former not in past.rows:
            return []
        old = past.form(form_of(before.topology, before.sources), former)
        return moved(past, difference(form_of(self._topology, self.result.sources), old))


class WritePolicyCommand(IntentCommand):
    """Write or remove one ACL or group of a stored topology. result: Stored.

    The cost is that of the entity, however large the topology. Raises NotFound, Conflict, InvalidTopology.
    """

    def __init__(
        self,
        replica: Replica,
        host: str,
        topology: str,
        change: PolicyChange,
        check: Callable[[Stored], None],
        expected_generation: int | None,
    ) -> None:
        self._replica = replica
        self._host = host
        self._by = ACTING.get()
        self._name = topology
        self._change = change
        self._check = check
        self._expected = expected_generation
        self._tried = False

    def run_idl(self, txn: Any) -> None:
        self.row = None  # of a run that was overtaken
        part, stored = self._replica.part(self._name), self._replica.stored(self._name)
        if part is None or stored is None:
            raise _unknown(self._name)
        change = self._change
        there = getattr(stored.topology, change.section).get(change.name)
        # A second run that finds its own change followed one with a lost reply.
        unchanged = there == change.value and (there is not None or self._tried)
        is_stored = self._tried and unchanged
        if not is_stored:
            refuse_outdated(self._name, self._expected, stored.generation)
        if change.value is None and there is None and not self._tried:
            raise _no_entry(self._name, change)
        if not is_stored:
            refuse_unconfirmed(unconfirmed_at(self._replica.tables, self._name, stored.generation))
        self._tried = True
        generation = stored.generation if unchanged else stored.generation + 1
        topology = change.applied(stored.topology)
        places = allocate_rules(topology, stored)
        self.result = replace(stored, topology=topology, generation=generation, places=places)
        if not unchanged:
            self._check(self.result)
        rows = _with_change(part, change, places.get(change.name, ()))
        if rows != part:
            revision = part.columns["revision"] + 1
            rows.columns = {**part.columns, "generation": generation, "revision": revision}
            self.row, self.revision = part.row, revision
            past = self._replica.past(self._name)
            noted = self._moved(stored, past) if unchanged else self._noted(stored, generation, past)
            for operation in (*operations(rows, part), *noted):
                txn.add_op(operation)

    def _noted(self, before: Stored, generation: int, past: Past | None) -> list[Operation]:
        there = self._change.name in getattr(before.topology, self._change.section)
        said, back = said_of(self._change, there), undo_of(self._change, before)
        step = Step(self._name, before.generation, generation, "policy", said, self._host, self._by, back)
        return added(step, past)

    def _moved(self, before: Stored, past: Past | None) -> list[Operation]:
        """Operations for an unchanged generation with another source line."""
        if past is None or not past.fits(before.generation) or before.generation - 1 not in past.rows:
            return []
        return moved(past, undo_of_move(past.back(before.generation - 1), self._change, before))


class DeleteTopologyCommand(IntentCommand):
    """Delete a topology's row; ovsdb-server deletes what only it referred to. result: its last generation.

    Its history keeps the document. Raises NotFound, Conflict.
    """

    def __init__(
        self,
        replica: Replica,
        host: str,
        name: str,
        count: int,
        expected_generation: int | None,
        unconfirmed: bool = False,
    ) -> None:
        """count: number of the topology's entities. unconfirmed: see `IntentDatabase.write`."""
        self._replica = replica
        self._host = host
        self._by = ACTING.get()
        self._name = name
        self.entities = count
        self._expected = expected_generation
        self._unconfirmed = unconfirmed
        self._tried = False

    def run_idl(self, txn: Any) -> None:
        part, stored, past = (
            self._replica.part(self._name), self._replica.stored(self._name), self._replica.past(self._name)
        )  # fmt: skip
        if part is None and self._tried:
            return  # the reply to the first run was lost
        if part is None:
            raise _unknown(self._name)
        generation = part.columns["generation"]
        refuse_outdated(self._name, self._expected, generation)
        waiting = unconfirmed_at(self._replica.tables, self._name, generation)
        if self._unconfirmed:
            require_unconfirmed(waiting, self._name)
        self._tried = True
        self.result = generation
        for operation in settled(waiting, self._name):
            txn.add_op(operation)
        where = [["_uuid", "==", ["uuid", str(part.row)]]]
        txn.add_op(at_revision(part))
        txn.add_op({"op": "delete", "table": TOPOLOGY.name, "where": where})
        txn.add_op({"op": "delete", "table": APPLIED, "where": [["topology", "==", self._name]]})
        reports = self._replica.tables[APPLIED].rows.values()
        hosts = {row.host for row in reports if row.topology == self._name}
        hosts |= stored.hosts if stored is not None else set()
        for operation in _awaited(self._replica, self._name, hosts - {self._host}, generation):
            txn.add_op(operation)
        form = form_of(stored.topology, stored.sources) if stored is not None else Form()
        step = Step(
            self._name, generation if stored is not None else 0, next_number(generation, past), "destroy",
            f"{_not_confirmed(self._unconfirmed)}{contents(form.get('topology', {}))}", self._host, self._by,
            difference(Form(), form),
        )  # fmt: skip
        for operation in (*added(step, past), *forgotten(self._replica.tables, DESTROYED_KEPT - 1)):
            txn.add_op(operation)


def _not_confirmed(unconfirmed: bool) -> str:
    return "not confirmed in time: " if unconfirmed else ""


def _awaited(replica: Replica, topology: str, hosts: Collection[str], generation: int) -> Iterator[Operation]:
    """Status rows of hosts that are to remove their part: each deletes its own once it has done so.

    A host where no daemon ever ran is not waited for.
    """
    for host in sorted({row.name for row in replica.hosts()} & set(hosts)):
        where = [["topology", "==", topology], ["host", "==", host]]
        yield {"op": "delete", "table": APPLIED, "where": where}
        row = {"host": host, "topology": topology, "generation": generation, "status": Status.APPLYING.value}
        yield {"op": "insert", "table": APPLIED, "row": row}


def _with_change(part: Part, change: PolicyChange, places: Sequence[int]) -> Part:
    """The rows of a topology with the change; unaffected ones are the same objects.

    places: sequence numbers of the rules, for an ACL.
    """
    held = next(held for held in TOPOLOGY.holds if held.column == change.section)
    if change.value is None:
        return without_child(part, held.column, change.name)
    child = entity_part(held.table, change.name, change.value, change.sources)
    if held.table is ACL:
        place_rules(child, places)
    check_texts(child)
    return with_child(part, held.column, child)


def _no_entry(topology: str, change: PolicyChange) -> NotFound:
    return NotFound(f"topology '{topology}' has no {change.noun} named '{change.name}'", "")


def _unknown(name: str) -> NotFound:
    return NotFound(
        f"topology '{name}' does not exist", "to list the topologies, run: vswitchctl show topologies"
    )


def assign(row: Any, columns: Mapping[str, Value]) -> None:
    """Set columns. Raises InternalError for a value of the wrong type, which ovs' Row only logs."""
    for column, value in columns.items():
        setattr(row, column, value)
        if getattr(row, column, None) != value:
            raise InternalError(
                f"column {column} of table {row._table.name} does not accept the value {value!r}"
            )


def _numbers(part: Part | None, column: str) -> dict[str, int]:
    """Network -> its number in that column, where it has one."""
    networks = part.parts[NETWORKS].values() if part is not None else ()
    return {net.columns["name"]: net.columns[column] for net in networks if net.columns[column]}


def check_texts(part: Part) -> None:
    """Raises InvalidTopology where a text cannot be stored: ovs' JSON has no NUL, UTF-8 no surrogates."""
    findings = tuple(
        (
            f"{below.table.name} '{below.columns.get('name', '')}': the field '{column}' contains the "
            f"character {character!r}, which the intent database cannot store; remove the character"
        )
        for below in part.walk()
        for column, value in below.columns.items()
        if value and value.__class__ is not int
        for character in _unstorable(value)
    )
    if findings:
        raise InvalidTopology(findings)


_UNSTORABLE = re.compile("[\0\ud800-\udfff]")


def _unstorable(value: Value) -> list[str]:
    if isinstance(value, str):
        return _UNSTORABLE.findall(value)
    if isinstance(value, dict):
        value = [*value, *value.values()]
    return [found for text in value for found in _unstorable(text)] if isinstance(value, list) else []
