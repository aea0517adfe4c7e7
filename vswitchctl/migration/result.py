"""Add warnings and the record of a live migration, with its downtime, to its progress messages."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Sequence
from contextlib import closing, suppress
from typing import TypeVar

from vswitchctl.errors import Aborted, Unreachable
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.topology import Vm
from vswitchctl.model.views.migrations import MigrationView, Step
from vswitchctl.model.views.vms import MigrationProgress
from vswitchctl.runtime.time_scale import scaled

RECORD_TIMEOUT = scaled(15.0)
"""How long, in seconds, to wait for the source and destination hosts to record a migration.

The timeout is generous, because a busy host is slow to write the record.
"""

Progress = TypeVar("Progress", bound=MigrationProgress)


def with_warnings(steps: Generator[Progress], warnings: Sequence[str]) -> Generator[Progress]:
    """Show warnings in the first progress message, and repeat them in the notes of each result."""
    with closing(steps):
        for number, step in enumerate(steps):
            update: dict[str, object] = {}
            if warnings and number == 0:
                update["warning"] = "; ".join(filter(None, (*warnings, step.warning)))
            if step.phase == "done":
                update["notes"] = (*step.notes, *warnings)
            yield step.model_copy(update=update)


def with_record(
    steps: Generator[MigrationProgress, None, None],
    store: Database,
    to: str,
    names: Collection[str],
    aborted: Callable[[str], None],
) -> Generator[MigrationProgress, None, None]:
    """Yield a migration's progress messages. The last message includes the migration record, if any.

    `names` holds the VM's name and UUID. The callback `aborted` receives the migration ID if the migration is
    aborted.
    """
    is_recorded = _is_in_topology_of(store, to, names)
    former_ids = {record.id for record in store.migrations(to)} if is_recorded else set()

    def is_new(record: MigrationView) -> bool:
        return record.id not in former_ids and record.domain in names

    def has_ended(record: MigrationView) -> bool:
        return is_new(record) and not record.open

    def is_complete(record: MigrationView) -> bool:
        # The source host adds its steps only to a migration in which it has written a handover.
        return has_ended(record) and (not record.handover or record.at(Step.SOURCE_CLEARED) is not None)

    def add_record(step: MigrationProgress) -> MigrationProgress:
        record = store.wait_migration(to, is_complete, RECORD_TIMEOUT)
        if record is None:
            record = next(filter(has_ended, store.migrations(to)), None)
        paused = step.downtime_ms if record is None or record.paused_ms is None else record.paused_ms
        return step.model_copy(update={"record": record, "downtime_ms": paused})

    with closing(steps):
        try:
            for step in steps:
                yield add_record(step) if is_recorded and step.phase == "done" else step
        except (Aborted, GeneratorExit):  # Treat a client that disconnects as an abort.
            if is_recorded:
                with suppress(Unreachable):
                    for record in filter(is_new, store.migrations(to)):
                        aborted(record.id)
            raise


def _is_in_topology_of(store: Database, host: str, names: Collection[str]) -> bool:
    """Return whether a topology of the host has a VM with one of these names."""
    for stored in store.read().values():
        if host not in stored.topology.hosts:
            continue
        if any(isinstance(node, Vm) and node.domain in names for node in stored.topology.nodes.values()):
            return True
    return False
