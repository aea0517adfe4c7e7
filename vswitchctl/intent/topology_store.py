"""Read, write and delete the topologies in the intent database, and read their history."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pydantic import ValidationError

from vswitchctl.errors import InvalidTopology, NotFound
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.confirmations import ConfirmCommand, unconfirmed
from vswitchctl.intent.delete_command import DeleteTopologyCommand
from vswitchctl.intent.history import DESTROYED_KEPT, document_of, form_of
from vswitchctl.intent.past import UNKNOWN, Past, all_past
from vswitchctl.intent.write_command import DocumentWrite, EntityWrite, WriteCommand
from vswitchctl.model.state.intent import Generation, Intent, Stored, Unconfirmed
from vswitchctl.model.topology import Topology


class TopologyStore(IntentClient):
    """The part of `IntentDatabase` that holds what users have declared. Thread-safe."""

    def read(self) -> Intent:
        """Every topology, as of one moment; the same object until something changes.

        Raises Unreachable where the database was never read, InvalidTopology where its rows are invalid.
        """
        known = self._replica.known()
        if known is not None and self._connection.is_running:
            return known
        with self._reading():
            return self._replica.intent()

    def documents(self) -> Mapping[str, Topology]:
        """Topologies with their members, wherever VMs have migrated since. Raises Unreachable."""
        with self._reading():
            return {name: stored.topology for name, stored in self._replica.documents().items()}

    def wait_until(self, reached: Callable[[Stored | None], bool], topology: str) -> None:
        """Block until the replica's topology satisfies the predicate. Raises Unreachable after a timeout."""
        connection = self._connection
        with self._reading():
            if not connection.updated.wait_for(
                lambda: reached(self._replica.stored(topology)), connection.timeout
            ):
                raise connection.unreachable(" (the requested change is already stored)")

    def write(
        self,
        topology: Topology,
        sources: Mapping[str, str],
        *,
        expected_generation: int | None = None,
        rolled_back_to: int | None = None,
        confirm: int | None = None,
        unconfirmed: bool = False,
        exact: bool = False,
    ) -> Stored:
        """Store a topology in one transaction; former parts that it lacks are deleted.

        The generation rises by one where the topology differs from the stored one. Sources ('networks/red' ->
        'file:line') and the order of names are stored without that. expected_generation: 0 for 'not stored'.
        rolled_back_to: for its history, the generation that the document comes from.
        confirm: seconds until the new generation is to be rolled back, unless `confirm` is called.
        exact: remove nodes that were added one by one, too, where the topology lacks them.
        unconfirmed: for that roll-back: raises NotFound where the stored generation was confirmed.
        Raises Outdated where another generation is stored, Conflict where a device belongs to another
        topology, or the stored generation awaits its confirmation, InvalidTopology
        where a text cannot be stored, Unreachable, ApplyError.
        """
        command = WriteCommand(
            self._replica,
            self.host,
            DocumentWrite(topology, sources, exact),
            expected_generation,
            rolled_back_to=rolled_back_to,
            confirm=confirm,
            unconfirmed=unconfirmed,
        )
        return self._write(command)

    def write_entities(self, request: EntityWrite, *, expected_generation: int | None = None) -> Stored:
        """Store a change set of an existing topology in one transaction, in the same way as `write`.

        Raises NotFound, the errors of `write`, and the errors of the request's functions.
        """
        return self._write(WriteCommand(self._replica, self.host, request, expected_generation))

    def _write(self, command: WriteCommand) -> Stored:
        stored: Stored = self._connection.execute(command)
        self._replica.wrote(command.row, command.revision, whole=command.is_document)
        return stored

    def delete(self, name: str, *, expected_generation: int | None = None, unconfirmed: bool = False) -> None:
        """Delete a topology and everything it holds except its history.

        unconfirmed: as of `write`. Raises NotFound, Outdated where another generation is stored, Unreachable,
        ApplyError.
        """
        with self._reading():
            part = self._replica.part(name)
            count = 0 if part is None else sum(1 for _ in part.walk())
        command = DeleteTopologyCommand(
            self._replica, self.host, name, count, expected_generation, unconfirmed
        )
        self._connection.execute(command)

    def unconfirmed(self) -> tuple[Unconfirmed, ...]:
        """Generations that await their confirmation, on any host. Raises Unreachable."""
        with self._reading():
            return tuple(unconfirmed(self._replica.tables))

    def confirm(self, topology: str) -> Unconfirmed:
        """Keep the stored generation. Raises NotFound where it awaits no confirmation, Unreachable."""
        command = ConfirmCommand(self._replica, topology)
        waiting: Unconfirmed = self._connection.execute(command)
        return waiting

    def history(self, name: str) -> tuple[Generation, ...]:
        """The kept generations of a topology, ascending; also of a destroyed one. Raises NotFound."""
        with self._reading():
            return self._history(name)

    def histories(self) -> Mapping[str, tuple[Generation, ...]]:
        """The kept generations of every topology, as of `history`; also of destroyed ones."""
        with self._reading():
            intent, past = self._replica.intent(), all_past(self._replica.tables)
            found = {name: _generations(intent.get(name), past.get(name)) for name in {**intent, **past}}
        return {name: generations for name, generations in found.items() if generations}

    def _history(self, name: str) -> tuple[Generation, ...]:
        found = _generations(self._replica.intent().get(name), self._replica.past(name))
        if not found:
            raise NotFound(
                f"topology '{name}' has no history",
                (
                    "check the spelling of the topology name. vswitchctl keeps the history of existing "
                    f"topologies and of the last {DESTROYED_KEPT} destroyed topologies"
                ),
            )
        return found

    def document(self, name: str, generation: int) -> tuple[Topology, Mapping[str, str]]:
        """Topology and sources as they were in a generation of the history.

        Raises NotFound where it is not kept, or is a destroy; InvalidTopology where this version rejects the
        old document.
        """
        with self._reading():
            numbers = [one.number for one in self._history(name)]
            stored, past = self._replica.stored(name), self._replica.past(name)
            if stored is not None and stored.generation == generation:
                return stored.topology, stored.sources
            if past is None or generation not in numbers:
                raise NotFound(
                    f"topology '{name}' has no generation {generation}",
                    f"choose a generation from {numbers[0]} to {numbers[-1]}",
                )
            form = past.form(
                form_of(stored.topology, stored.sources) if stored is not None else {}, generation
            )
        if not form:
            raise NotFound(
                (
                    f"generation {generation} of topology '{name}' has no document, because the topology "
                    "was destroyed in that generation"
                ),
                f"use the previous generation, {generation - 1}",
            )
        try:
            return document_of(form)
        except ValidationError as error:
            found = error.errors()[0]
            where = ".".join(map(str, found["loc"]))
            raise InvalidTopology(
                (
                    f"generation {generation} of topology '{name}' is no longer valid, because the key "
                    f"{where} has an error: {found['msg']}",
                )
            ) from error


def _generations(stored: Stored | None, past: Past | None) -> tuple[Generation, ...]:
    """The kept generations of a topology; () where there are none."""
    if past is not None and past.fits(stored.generation if stored is not None else 0):
        return past.views()
    return () if stored is None else (Generation(stored.generation, None, "apply", UNKNOWN, ""),)
