"""The reported progress of a live migration: while libvirt runs it, and at its end."""

from threading import Event
from typing import Any

import pytest

from tests.support.samples.libvirt_objects import Answers, domain
from vswitchctl.drivers.libvirt import migrate, migration_job
from vswitchctl.model.views.vms import MigrationRequest

COPYING = {"memory_total": 64, "memory_remaining": 8}


class Migrating:
    """A domain whose migration ends after these job statistics of libvirt."""

    def __init__(self, told: Answers, *stats: dict[str, int]) -> None:
        self._told = told
        self._stats = list(stats)
        self._over = Event()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._told, name)

    def migrateToURI3(self, *_: object) -> None:
        assert self._over.wait(10)

    def jobStats(self) -> dict[str, int]:
        if len(self._stats) > 1:
            return self._stats.pop(0)
        self._over.set()
        return self._stats[0]


@pytest.mark.parametrize(
    ("stats", "total"),
    [
        ([COPYING, {"type": 0}], 64),  # the call returns a while after libvirt's job has ended
        ([{"type": 0}], 2 * 1024),  # a short one may end between two questions
    ],
)
def test_a_running_domain_is_told_to_have_run(
    stats: list[dict[str, int]], total: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(migration_job, "PROGRESS_SECONDS", 0.01)
    running = domain(isActive=True, maxMemory=2, autostart=False)
    *_, last = migrate.migrate(Migrating(running, *stats), "test:///default", MigrationRequest(to="hv2"))
    assert (last.phase, last.total, last.remaining) == ("done", total, 0)
