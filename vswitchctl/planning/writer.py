"""Apply, confirm, roll back and destroy topologies, and change single nodes, ACLs and groups."""

from __future__ import annotations

from typing import Any, Literal

from vswitchctl.diagnostics.inventory.declared import DeclaredService
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.intent.full_replica import Database, read_including
from vswitchctl.intent.text_rows import EncryptedText
from vswitchctl.intent.write_command import EntityWrite
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange, Stored, Unconfirmed
from vswitchctl.model.views.entities import GenerationView
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.operations import OperationView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.planning.cluster_progress import ClusterOperations
from vswitchctl.planning.entity_changes import node_change, refuse_invalid_change
from vswitchctl.planning.older_hosts import refuse_new_entity_keys
from vswitchctl.planning.plan import Planner
from vswitchctl.plurals import counted
from vswitchctl.topology.change_set import (
    policy_change_set,
)


class TopologyWriter:
    """Stores topology changes, and returns operations that track their progress on the hosts.

    The class is thread-safe.
    """

    def __init__(
        self,
        store: Database,
        inventory: DeclaredService,
        planner: Planner,
        operations: ClusterOperations,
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
        text: EncryptedText | None = None,
    ) -> OperationView:
        """Store a topology, and return without waiting for the hosts to configure it.

        With `confirm=N`, the change is rolled back unless the user confirms it within N seconds. `text` is
        the file from which the document was parsed.

        Raises Outdated if the stored version is not `expected_generation` (0 for a new topology). Raises
        Conflict if a required device is already in use.
        """
        self._planner.check(document)
        before = self._read(document.topology.name)
        waiting = {change.topology for change in self._store.unconfirmed()}
        operation = self._write(
            "apply", document, expected_generation=expected_generation, confirm=confirm, text=text
        )
        is_new = before is None or before.generation != operation.generation
        if confirm is not None and (is_new or operation.topology in waiting):
            message = (
                f"generation {operation.generation} of topology {operation.topology} will be rolled back in "
                f"{counted(confirm, 'second')} unless you confirm it"
            )
            self._record_event(
                EventKind.CONFIRMATION_AWAITED, operation.topology, operation.generation, message
            )
        return operation

    def _read(self, name: str) -> Stored | None:
        return read_including(self._store, name).get(name)

    def _write(
        self, kind: Literal["apply", "rollback"], document: TopologyDocument, **how: Any
    ) -> OperationView:
        """Store a topology, and return an operation that tracks its rollout to the hosts.

        Extra keyword arguments are passed to `IntentDatabase.write`.
        """
        since = self._operations.moment()
        stored = self._store.write(document.topology, document.sources, exact=document.exact, **how)
        return self._operations.begin(kind, stored, since)

    def _record_event(self, kind: EventKind, topology: str, generation: int, message: str) -> None:
        self._journal.record(NewEvent(kind, message, topology, "", {"generation": generation}))

    def confirm(self, topology: str) -> GenerationView:
        """Confirm a topology's pending change. Raises NotFound if no change awaits confirmation."""
        generation = self._store.confirm(topology).generation
        message = f"generation {generation} of topology {topology} is confirmed"
        self._record_event(EventKind.CONFIRMATION_GIVEN, topology, generation, message)
        return next(entry for entry in self._inventory.history(topology) if entry.generation == generation)

    def roll_back_unconfirmed(self, waiting: Unconfirmed) -> OperationView:
        """Undo a change that was not confirmed in time.

        Raises NotFound or Outdated if the change has already been confirmed or replaced.
        """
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
        """Restore an earlier version (generation) of a topology by storing it as the newest version.

        Raises NotFound if the history lacks the requested version. Can also raise the same errors as `apply`.
        """
        document = self._inventory.past(topology, generation)
        self._planner.check(document)
        expected = expected_generation
        return self._write("rollback", document, expected_generation=expected, rolled_back_to=generation)

    def change_policy(
        self, topology: str, change: PolicyChange, *, expected_generation: int | None = None
    ) -> OperationView:
        """Add, replace or remove one ACL or group without rewriting the rest of the topology.

        The method does not wait for the hosts. Raises InvalidTopology if the change would make the topology
        invalid. Also raises NotFound and Outdated.
        """
        refuse_new_entity_keys(change.value, lambda: self._read(topology), self._store.hosts)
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
        """Add, replace or remove one node and its links, without waiting for the hosts.

        With `create=True`, the node must not exist yet. Raises InvalidTopology, NotFound or Outdated.
        """
        if document is not None:
            self._planner.check_node(topology, name, document)
        refuse_new_entity_keys(document, lambda: self._read(topology), self._store.hosts)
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
        """Delete a topology, and return without waiting for the hosts to remove its resources.

        `unconfirmed` is true if a new topology is deleted because the user did not confirm it in time. Raises
        NotFound and Outdated.
        """
        stored = self._inventory.stored(name)
        since = self._operations.moment()
        self._store.delete(name, expected_generation=expected_generation, unconfirmed=unconfirmed)
        return self._operations.destroy(stored, since)
