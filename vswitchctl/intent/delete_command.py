"""The transaction that deletes a topology and keeps its last version in the change history."""

from __future__ import annotations

from typing import Any

from vswitchctl.intent.concurrent_writes import refuse_outdated
from vswitchctl.intent.confirmations import (
    end_confirmation_operations,
    require_unconfirmed,
    unconfirmed_at,
)
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.history import (
    MAX_DESTROYED_HISTORIES,
    Form,
    create_patch,
    describe_contents,
    form_of,
)
from vswitchctl.intent.history_rows import (
    Step,
    add_generation_operations,
    next_generation,
    prune_history_operations,
)
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.row_diff import revision_guard
from vswitchctl.intent.status_commands import await_removal
from vswitchctl.intent.tables import APPLIED, MEMBER, MOVE, TOPOLOGY
from vswitchctl.intent.write_command import unconfirmed_prefix, unknown_topology
from vswitchctl.model.state.migrated_vms import CLUSTER
from vswitchctl.model.views.api_requests import ACTING


class DeleteTopologyCommand(IntentCommand):
    """A database command that deletes a topology and returns its last version number.

    Deleting the Topology row is enough, because ovsdb-server garbage-collects the child rows. The topology's
    history is kept.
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
        """Prepare to delete a topology that has `count` objects, such as nodes and links.

        `unconfirmed` is true if the topology is deleted because the user did not confirm its creation in
        time.
        """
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
            self._replica.part(self._name),
            self._replica.stored(self._name),
            self._replica.past(self._name),
        )
        if part is None and self._tried:
            return  # An earlier attempt deleted the topology, but the database's reply was lost.
        if part is None:
            raise unknown_topology(self._name)
        generation = part.columns["generation"]
        refuse_outdated(self._name, self._expected, generation)
        waiting = unconfirmed_at(self._replica.tables, self._name, generation)
        if self._unconfirmed:
            require_unconfirmed(waiting, self._name)
        self._tried = True
        self.result = generation
        for operation in end_confirmation_operations(waiting, self._name):
            txn.add_op(operation)
        where = [["_uuid", "==", ["uuid", str(part.row)]]]
        txn.add_op(revision_guard(part))
        txn.add_op({"op": "delete", "table": TOPOLOGY.name, "where": where})
        txn.add_op({"op": "delete", "table": APPLIED, "where": [["topology", "==", self._name]]})
        cluster_rows = [["topology", "==", self._name], ["host", "==", CLUSTER]]
        for table in (MOVE, MEMBER):
            txn.add_op({"op": "delete", "table": table, "where": cluster_rows})
        reports = self._replica.tables[APPLIED].rows.values()
        hosts = {row.host for row in reports if row.topology == self._name}
        hosts |= stored.hosts if stored is not None else set()
        for operation in await_removal(self._replica, self._name, hosts - {self._host}, generation):
            txn.add_op(operation)
        form = form_of(stored.topology, stored.sources) if stored is not None else Form()
        step = Step(
            self._name,
            generation if stored is not None else 0,
            next_generation(generation, past),
            "destroy",
            f"{unconfirmed_prefix(self._unconfirmed)}{describe_contents(form.get('topology', {}))}",
            self._host,
            self._by,
            create_patch(Form(), form),
        )
        for operation in (
            *add_generation_operations(step, past),
            *prune_history_operations(self._replica.tables, MAX_DESTROYED_HISTORIES - 1),
        ):
            txn.add_op(operation)
