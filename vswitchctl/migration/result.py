"""Add the record of a live migration, with its downtime, to the last progress message."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator
from contextlib import closing, suppress

from vswitchctl.errors import Aborted, Unreachable
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.topology import Vm
from vswitchctl.model.views.migrations import MigrationView, Step
from vswitchctl.model.views.vms import MigrationProgress
from vswitchctl.time_scale import scaled

SECONDS = scaled(15.0)
"""Timeout for both hosts to complete the record; on a busy machine that takes seconds."""


def with_record(
    steps: Generator[MigrationProgress, None, None],
    store: Database,
    to: str,
    names: Collection[str],
    aborted: Callable[[str], None],
) -> Generator[MigrationProgress, None, None]:
    """The steps; the last one has the record, where a topology has the guest. names: its domain's.

    aborted: called with the record's id where an operator aborted it.
    """
    is_recorded = any(
        isinstance(node, Vm) and node.domain in names
        for stored in store.read().values()
        if to in stored.topology.hosts
        for node in stored.topology.nodes.values()
    )
    former_ids = {one.id for one in store.migrations(to)} if is_recorded else set()

    def new(record: MigrationView) -> bool:
        return record.id not in former_ids and record.domain in names

    def ended(record: MigrationView) -> bool:
        return new(record) and not record.open

    def whole(record: MigrationView) -> bool:
        return ended(record) and record.at(Step.SOURCE_CLEARED) is not None

    def last(step: MigrationProgress) -> MigrationProgress:
        record = store.wait_migration(to, whole, SECONDS) or next(filter(ended, store.migrations(to)), None)
        paused = step.downtime_ms if record is None or record.paused_ms is None else record.paused_ms
        return step.model_copy(update={"record": record, "downtime_ms": paused})

    with closing(steps):
        try:
            for step in steps:
                yield last(step) if is_recorded and step.phase == "done" else step
        except (Aborted, GeneratorExit):  # the latter where the client disconnects
            with suppress(Unreachable):
                for one in filter(new, store.migrations(to) if is_recorded else ()):
                    aborted(one.id)
            raise
