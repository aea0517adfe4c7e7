"""Store changes of topologies: apply, confirm, rollback, single ACLs and groups, destroy."""

from __future__ import annotations

from typing import Any, Literal

from vswitchctl.diagnostics.inventory.declared import DeclaredService, find
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.write_command import EntityWrite
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange, Unconfirmed
from vswitchctl.model.views.entities import GenerationView
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.operations import OperationView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.planning.cluster_progress import Everywhere
from vswitchctl.planning.entity_changes import node_change, refuse_invalid_change
from vswitchctl.planning.older_hosts import refuse_new_entity_keys
from vswitchctl.planning.plan import Planner
from vswitchctl.plurals import counted
from vswitchctl.topology.change_set import (
    policy_change_set,
)


class TopologyWriter:
    """Thread-safe. Each change is an operation, which follows what the hosts make of it."""

    def __init__(
        self,
        store: Database,
        inventory: DeclaredService,
        planner: Planner,
        operations: Everywhere,
        journal: Journal,
    ) -> None:
        self._store = store
        self._inventory = inventory
        self._planner = planner
        self._operations = operations
        self._journal = journal

    def apply(
        self,
        document: TopologyDocument,
        *,
        expected_generation: int | None = None,
        confirm: int | None = None,
    ) -> OperationView:
        """Store the document and start to make the host match it; returns at once.

        confirm: seconds until that is rolled back, unless `confirm` is called.
        expected_generation: the stored generation the caller planned against (0: none was stored).
        Raises Outdated where another generation is stored by now, Conflict where a device is foreign or of
        another topology.
        """
        self._planner.check(document)
        before = self._store.read().get(document.topology.name)
        waiting = {one.topology for one in self._store.unconfirmed()}
        begun = self._write("apply", document, expected_generation=expected_generation, confirm=confirm)
        is_new = before is None or before.generation != begun.generation
        if confirm is not None and (is_new or begun.topology in waiting):
            message = (
                f"generation {begun.generation} of topology {begun.topology} will be rolled back in "
                f"{counted(confirm, 'second')} unless you confirm it"
            )
            self._tell(EventKind.CONFIRMATION_AWAITED, begun.topology, begun.generation, message)
        return begun

    def _write(
        self, kind: Literal["apply", "rollback"], document: TopologyDocument, **how: Any
    ) -> OperationView:
        """how: see `IntentDatabase.write`."""
        since = self._operations.moment()
        stored = self._store.write(document.topology, document.sources, exact=document.exact, **how)
        return self._operations.begin(kind, stored, since)

    def _tell(self, kind: EventKind, topology: str, generation: int, message: str) -> None:
        self._journal.record(NewEvent(kind, message, topology, "", {"generation": generation}))

    def confirm(self, topology: str) -> GenerationView:
        """Keep the generation that awaits its confirmation. Raises NotFound where none does."""
        generation = self._store.confirm(topology).generation
        message = f"generation {generation} of topology {topology} is confirmed"
        self._tell(EventKind.CONFIRMATION_GIVEN, topology, generation, message)
        return next(one for one in self._inventory.history(topology) if one.generation == generation)

    def roll_back_unconfirmed(self, waiting: Unconfirmed) -> OperationView:
        """Undo a change that was not confirmed in time. Raises NotFound, Outdated where it is settled."""
        name, expected = waiting.topology, waiting.generation
        if not waiting.back:
            return self.destroy(name, expected_generation=expected, unconfirmed=True)
        document, back = self._inventory.past(name, waiting.back), waiting.back
        return self._write(
            "rollback", document, expected_generation=expected, rolled_back_to=back, unconfirmed=True
        )

    def rollback(
        self, topology: str, generation: int, *, expected_generation: int | None = None
    ) -> OperationView:
        """Store the document of a generation as a new one; else as `apply`. Raises NotFound, too."""
        document = self._inventory.past(topology, generation)
        self._planner.check(document)
        expected = expected_generation
        return self._write("rollback", document, expected_generation=expected, rolled_back_to=generation)

    def change_policy(
        self, topology: str, change: PolicyChange, *, expected_generation: int | None = None
    ) -> OperationView:
        """Put one ACL or group in place, or remove it, at the cost of that alone; else as `apply`.

        Raises InvalidTopology where the topology would not be valid with it, NotFound, Outdated.
        """
        refuse_new_entity_keys(change.value, lambda: self._store.read().get(topology), self._store.hosts)
        request = EntityWrite(
            topology,
            lambda stored: policy_change_set(stored.topology, change),
            refuse_invalid_change,
            reads_members=False,
        )
        return self._write_entities(request, expected_generation)

    def change_node(
        self,
        topology: str,
        name: str,
        document: NodeDocument | None,
        source: str = "",
        *,
        expected_generation: int | None = None,
        create: bool = False,
    ) -> OperationView:
        """Put one node with its links in place, or remove it; else as `apply`.

        It alone is validated and written; the hosts compile the whole topology.
        source: 'file:line' of the node. create: raise Outdated where it is there already.
        Raises InvalidTopology where the topology would not be valid with it, NotFound, Outdated.
        """
        if document is not None:
            self._planner.check_node(topology, name, document)
        refuse_new_entity_keys(document, lambda: self._store.read().get(topology), self._store.hosts)
        request = EntityWrite(
            topology, lambda stored: node_change(stored, name, document, source, create=create)
        )
        return self._write_entities(request, expected_generation)

    def _write_entities(self, request: EntityWrite, expected_generation: int | None) -> OperationView:
        since = self._operations.moment()
        stored = self._store.write_entities(request, expected_generation=expected_generation)
        return self._operations.begin("apply", stored, since)

    def destroy(
        self, name: str, *, expected_generation: int | None = None, unconfirmed: bool = False
    ) -> OperationView:
        """Remove the document and start to remove what it made; returns at once.

        Raises NotFound, Outdated. unconfirmed: see `IntentDatabase.write`.
        """
        stored = find(self._store.read(), name)
        since = self._operations.moment()
        self._store.delete(name, expected_generation=expected_generation, unconfirmed=unconfirmed)
        return self._operations.destroy(stored, since)
