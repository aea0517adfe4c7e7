"""The worker that rolls back what was not confirmed in time."""

import threading
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.waiting import until
from vswitchctl.changes import rollback_deadlines
from vswitchctl.changes import unconfirmed_rollback as unconfirmed
from vswitchctl.changes.rollback_deadlines import RollbackDeadlines
from vswitchctl.changes.unconfirmed_rollback import UnconfirmedChanges
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.model.state.intent import RollbackTimer, Unconfirmed
from vswitchctl.model.views.events import NewEvent
from vswitchctl.model.views.interruptions import InterruptionView

LATE = Unconfirmed("trial", 2, 1, datetime.now(UTC) - timedelta(hours=1), "hv1")


class Rows(list[Unconfirmed]):
    """The database's rows. read: set once they were."""

    loaded = True

    def __init__(self) -> None:
        self.read = threading.Event()

    def unconfirmed(self) -> list[Unconfirmed]:
        found = list(self)
        self.read.set()
        return found


def test_a_change_of_other_hosts_alone_is_rolled_back_without_a_pass_here(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Those hosts may be cut off, or have no member of the database."""
    monkeypatch.setattr(unconfirmed, "LOOK_INTERVAL", 0.01)
    rows = Rows()
    rolled_back = threading.Event()
    changes = UnconfirmedChanges("hv1", rows, lambda _: rolled_back.set(), lambda _: (), Journal(), tmp_path)
    changes.start()
    try:
        assert rows.read.wait(10)
        rows.append(LATE)
        assert rolled_back.wait(10)
    finally:
        changes.close()


def message_of_expiry(
    find_interruptions: Callable[[Unconfirmed], list[InterruptionView]],
    run_dir: Path,
    *,
    is_overdue: bool = False,
) -> str:
    rows = Rows()
    events: list[NewEvent] = []
    changes = UnconfirmedChanges(
        "hv1", rows, rows.remove, find_interruptions, SimpleNamespace(record=events.append), run_dir
    )
    rows.append(LATE if is_overdue else LATE._replace(until=datetime.now(UTC) + timedelta(seconds=0.1)))
    changes.start()
    try:
        until(lambda: events, "the change has expired")
    finally:
        changes.close()
    assert not rows
    return events[0].message


def test_the_event_names_the_first_interruptions_and_counts_the_rest(tmp_path: Path) -> None:
    cuts = [InterruptionView(kind="unplugged", message=f"unplugs vm{number}") for number in range(22)]
    message = message_of_expiry(lambda _: cuts, tmp_path)
    assert "generation 1. The rollback unplugs vm0; unplugs vm1;" in message
    assert message.endswith("unplugs vm19; and causes 2 more interruptions")


def test_a_defect_in_the_plan_does_not_prevent_the_rollback(tmp_path: Path) -> None:
    def fail(change: Unconfirmed) -> list[InterruptionView]:
        raise KeyError(change.topology)

    assert message_of_expiry(fail, tmp_path).endswith("may cut any traffic, because its plan has failed")


def test_a_change_that_expired_before_the_start_waits_for_no_plan(tmp_path: Path) -> None:
    planned: list[Unconfirmed] = []
    message = message_of_expiry(lambda change: planned.append(change) or [], tmp_path, is_overdue=True)
    assert not planned and message.endswith("before this host's daemon started")


class Clocks:
    """The date and the boot clock of host hv1."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.date = 1e9
        self.boot = "first"
        self.uptime = 500.0
        monkeypatch.setattr(rollback_deadlines, "time", SimpleNamespace(time=lambda: self.date))
        monkeypatch.setattr(rollback_deadlines, "boot_id", lambda: self.boot)
        monkeypatch.setattr(rollback_deadlines, "since_boot", lambda: self.uptime)

    def change(self, host: str) -> Unconfirmed:
        until = datetime.fromtimestamp(self.date + 60, UTC)
        timer = RollbackTimer(60, "first", 560.0) if host == "hv1" else RollbackTimer(60, "other", 7.0)
        return Unconfirmed("trial", 2, 1, until, host, timer)


@pytest.mark.parametrize("step", [3600, -3600])
@pytest.mark.parametrize("host", ["hv1", "hv2"])
def test_a_step_of_the_clock_moves_no_deadline(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: str, step: int
) -> None:
    clocks = Clocks(monkeypatch)
    change = clocks.change(host)
    deadlines = RollbackDeadlines("hv1", tmp_path)
    for _ in range(2):  # The clock steps before the host sees the change, and again afterwards.
        clocks.date += step
        assert deadlines.follow([change]) == {change: 560}
        clocks.uptime += 10
    restarted = RollbackDeadlines("hv1", tmp_path)
    assert restarted.follow([change]) == {change: 560}
    restarted.follow([])
    assert not list(tmp_path.iterdir())


def test_a_change_without_a_timer_needs_the_date_only_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    clocks = Clocks(monkeypatch)
    change = clocks.change("hv2")._replace(timer=None)
    for _ in range(2):
        assert RollbackDeadlines("hv1", tmp_path).follow([change]) == {change: 560}
        clocks.date -= 3600


@pytest.mark.parametrize("host", ["hv1", "hv2"])
@pytest.mark.parametrize(("passed", "left"), [(40, 20), (100, -40), (-3600, 60)])
def test_after_a_boot_the_date_counts_but_grants_no_extra_time(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: str, passed: int, left: int
) -> None:
    clocks = Clocks(monkeypatch)
    change = clocks.change(host)
    RollbackDeadlines("hv1", tmp_path).follow([change])
    clocks.boot = "second"
    clocks.uptime = 5
    clocks.date += passed
    assert RollbackDeadlines("hv1", tmp_path).follow([change], is_catching_up=True) == {change: 5 + left}


def test_an_expired_change_that_a_lagging_member_receives_after_a_boot_gets_no_new_time(
    tmp_path: Path,
) -> None:
    rows = Rows()
    rolled_back = threading.Event()
    changes = UnconfirmedChanges("hv2", rows, lambda _: rolled_back.set(), lambda _: (), Journal(), tmp_path)
    changes.start()
    try:
        assert rows.read.wait(10)
        rows.append(LATE._replace(timer=RollbackTimer(600, "earlier", 7.0)))
        assert rolled_back.wait(60)
    finally:
        changes.close()
