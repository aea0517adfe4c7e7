"""The transaction that deletes a topology and keeps its last version in the change history."""

from typing import Any

from vswitchctl.intent.joined_nics.notes import RESERVATION
from vswitchctl.intent.joined_nics.reservations import delete_orphans, reserve_displaced
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.reports.acceptances import end_acceptances
from vswitchctl.intent.reports.status_commands import await_removal
from vswitchctl.intent.tokens.commands import find_ended_tokens
from vswitchctl.intent.topologies.concurrent_writes import refuse_outdated
from vswitchctl.intent.topologies.confirmations import (
    end_confirmation_operations,
    require_unconfirmed,
    unconfirmed_at,
)
from vswitchctl.intent.topologies.freed_numbers import freed_operations, reporting_hosts, travelling_numbers
from vswitchctl.intent.topologies.history import (
    MAX_DESTROYED_HISTORIES,
    Form,
    create_patch,
    describe_contents,
    form_of,
)
from vswitchctl.intent.topologies.history_rows import (
    Step,
    add_generation_operations,
    next_generation,
    prune_history_operations,
    read_histories,
)
from vswitchctl.intent.topologies.row_diff import Operation, revision_guard
from vswitchctl.intent.topologies.tables import APPLIED, MEMBER, MOVE, TOPOLOGY
from vswitchctl.intent.topologies.upgrade_rows import with_keys_of
from vswitchctl.intent.topologies.write_command import unconfirmed_prefix, unknown_topology
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite
from vswitchctl.model.state.migrated_vms import CLUSTER
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.topology.upgrade_keys import as_written


class DeleteTopologyCommand(UserWrite):
    """A database command that deletes a topology and returns its last version, unless that is unreadable.

    Deleting the Topology row is enough, because ovsdb-server garbage-collects the child rows. The topology's
    history is kept, and its automatic addresses are reserved for a rollback.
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

    def build(self, tables: Any) -> Outcome:
        name = self._name
        part = self._replica.part(name)
        stored = self._replica.stored(name)
        history = self._replica.past(name)
        if part is None:
            raise unknown_topology(name)
        generation = part.columns["generation"]
        refuse_outdated(name, self._expected, generation)
        confirmation = unconfirmed_at(tables, name, generation)
        if self._unconfirmed:
            require_unconfirmed(confirmation, name)
        destroy_generation = next_generation(generation, history)
        known_topologies = {
            *read_histories(tables),
            *(row.name for row in tables[TOPOLOGY.name].rows.values()),
        }
        operations = [
            *end_confirmation_operations(confirmation, name),
            revision_guard(part),
            {"op": "delete", "table": TOPOLOGY.name, "where": [["_uuid", "==", ["uuid", str(part.row)]]]},
            *_delete_reports_and_notes(name),
            *end_acceptances(tables, topology=name),
            *delete_orphans(tables, known_topologies),
        ]
        hosts = reporting_hosts(tables, name) - {self._host}
        if stored is not None:
            operations += reserve_displaced(tables, stored, None, destroy_generation)
            freed = travelling_numbers(stored)
            operations += freed_operations(tables, stored, freed, destroy_generation)
            # This host needs no report to follow its own removal. It is included only if numbers were freed,
            # because they stay blocked until every host has reported the removal.
            hosts |= stored.hosts
            if not freed:
                hosts.discard(self._host)
        operations += await_removal(self._replica, name, hosts, generation)
        form = form_of(as_written(stored).topology, stored.sources) if stored is not None else Form()
        ended_tokens = find_ended_tokens(tables, name, ())
        operations += ended_tokens.operations()
        contents = describe_contents(form.get("topology", {}))
        step = Step(
            topology=name,
            before=generation if stored is not None else 0,
            number=destroy_generation,
            kind="destroy",
            summary=ended_tokens.added_to(f"{unconfirmed_prefix(self._unconfirmed)}{contents}"),
            host=self._host,
            by=self._by,
            back=with_keys_of(create_patch(Form(), form), stored),
        )
        operations += add_generation_operations(step, history)
        # Leave room for the history of this topology.
        operations += prune_history_operations(tables, MAX_DESTROYED_HISTORIES - 1)
        return Outcome(operations, stored)


def _delete_reports_and_notes(name: str) -> list[Operation]:
    """Delete the reports on a topology, and its moves and notes of VMs (see `joined_nics/notes.py`)."""
    of_topology = ["topology", "==", name]
    of_cluster = [of_topology, ["host", "==", CLUSTER]]
    return [
        {"op": "delete", "table": APPLIED, "where": [of_topology]},
        {"op": "delete", "table": MOVE, "where": of_cluster},
        # In a note, the column `problem` holds the kind, and `portgroup` holds a reservation's tenant.
        {"op": "delete", "table": MEMBER, "where": [*of_cluster, ["problem", "!=", RESERVATION]]},
        # A reservation without a tenant must not pass to the next topology of this name.
        {"op": "delete", "table": MEMBER, "where": [*of_cluster, ["portgroup", "==", ""]]},
    ]
