"""Add the record of a live migration, with its downtime, to the last progress message."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator
from contextlib import closing, suppress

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
    is_recorded = any(
        isinstance(node, Vm) and node.domain in names
        for stored in store.read().values()
        if to in stored.topology.hosts
        for node in stored.topology.nodes.values()
    )
    former_ids = {record.id for record in store.migrations(to)} if is_recorded else set()

    def new(record: MigrationView) -> bool:
        return record.id not in former_ids and record.domain in names

    def ended(record: MigrationView) -> bool:
        return new(record) and not record.open

    def whole(record: MigrationView) -> bool:
        # The source host adds its steps only to a migration in which it has written a handover.
        return ended(record) and (not record.handover or record.at(Step.SOURCE_CLEARED) is not None)

    def last(step: MigrationProgress) -> MigrationProgress:
        record = store.wait_migration(to, whole, RECORD_TIMEOUT) or next(
            filter(ended, store.migrations(to)), None
        )
        paused = step.downtime_ms if record is None or record.paused_ms is None else record.paused_ms
        return step.model_copy(update={"record": record, "downtime_ms": paused})

    with closing(steps):
        try:
            for step in steps:
                yield last(step) if is_recorded and step.phase == "done" else step
        except (Aborted, GeneratorExit):  # Treat a client that disconnects as an abort.
            with suppress(Unreachable):
                for record in filter(new, store.migrations(to) if is_recorded else ()):
                    aborted(record.id)
            raise
