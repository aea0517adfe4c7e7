"""The worker that rolls back what was not confirmed in time."""

from __future__ import annotations

import threading
from datetime import UTC, datetime, timedelta

import pytest

from vswitchctl.changes import unconfirmed_rollback as unconfirmed
from vswitchctl.changes.unconfirmed_rollback import UnconfirmedChanges
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.model.state.intent import Unconfirmed

LATE = Unconfirmed("trial", 2, 1, datetime.now(UTC) - timedelta(hours=1), "hv1")


class Rows(list[Unconfirmed]):
    """The database's rows. read: set once they were."""

    def __init__(self) -> None:
        self.read = threading.Event()

    def unconfirmed(self) -> list[Unconfirmed]:
        found = list(self)
        self.read.set()
        return found


def test_a_change_of_other_hosts_alone_is_rolled_back_without_a_pass_here(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Those hosts may be cut off, or have no member of the database."""
    monkeypatch.setattr(unconfirmed, "LOOK_INTERVAL", 0.01)
    rows = Rows()
    rolled_back = threading.Event()
    changes = UnconfirmedChanges("hv1", rows, lambda _: rolled_back.set(), Journal())
    changes.start()
    try:
        assert rows.read.wait(10)
        rows.append(LATE)
        assert rolled_back.wait(10)
    finally:
        changes.close()
