"""Restarts of servers: how long a supervisor waits, what it writes down, and when that is a fault."""

from pathlib import Path

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.restarts import RestartEvents
from vswitchctl.drivers.processes.restart_backoff import MAX_BACKOFF, backoff
from vswitchctl.drivers.processes.restart_log import MAX_RECORDED_RESTARTS, RestartLog
from vswitchctl.model.state.restarts import RESTART_WINDOW_SECONDS, Restart, restart_problems
from vswitchctl.reconcile.passes import Pass, PassChanges

NOW = 1e9


def restarts(*ago: float, failure: str = "") -> tuple[Restart, ...]:
    """Of one server, so many seconds before NOW; the last one failed where there is a reason."""
    last = len(ago)
    return tuple(
        Restart(number, NOW - seconds, "ovs-vswitchd", "/s/log", failure if number == last else "")
        for number, seconds in enumerate(ago, 1)
    )


def test_the_first_start_waits_for_nothing_and_none_for_long() -> None:
    assert [backoff(attempts) for attempts in range(5)] == [0, 1, 2, 4, 8]
    assert backoff(10_000) == MAX_BACKOFF


def test_a_server_that_ends_now_and_then_is_no_fault() -> None:
    assert restart_problems(restarts(20, 10), NOW) == {}
    assert restart_problems(restarts(RESTART_WINDOW_SECONDS + 1, 20, 10), NOW) == {}
    ((text, log),) = restart_problems(restarts(30, 20, 10), NOW).values()
    assert "keeps exiting: 3 restarts in 10 minutes" in text and log == "/s/log"


def test_a_server_that_does_not_start_is_a_fault_until_it_does() -> None:
    failed = restarts(5000, failure="no space left")
    ((text, _),) = restart_problems(failed, NOW).values()
    assert "no space left" in text
    assert restart_problems((*failed, Restart(2, NOW, "ovs-vswitchd", "/s/log")), NOW) == {}


def test_the_last_restarts_are_kept(tmp_path: Path) -> None:
    log = RestartLog(tmp_path)
    assert log.read() == ()
    for _ in range(MAX_RECORDED_RESTARTS + 5):
        log.add("intent", tmp_path / "intent.log")
    assert [restart.number for restart in log.read()] == list(range(6, MAX_RECORDED_RESTARTS + 6))


def test_a_file_that_cannot_be_used_keeps_no_server_from_its_start(tmp_path: Path) -> None:
    log = RestartLog(tmp_path)
    log.file.write_text('[[1, 2, "of another version"]]')
    log.add("intent", tmp_path / "intent.log")
    assert [restart.number for restart in log.read()] == [1]
    RestartLog(log.file).add("intent", tmp_path / "intent.log")


def test_each_restart_is_one_event(tmp_path: Path) -> None:
    log, journal = RestartLog(tmp_path), Journal()
    log.add("intent", tmp_path / "log")
    events = RestartEvents(log.read, journal)
    log.add("ovs-vswitchd", tmp_path / "log")
    log.add("ovs-vswitchd", tmp_path / "log", "no space left")
    for _ in range(2):
        events.passed(Pass(), Pass(), PassChanges())
    kinds = [(event.kind, event.fields["process"]) for event in journal.after(0).events]
    assert kinds == [("process.restarted", "ovs-vswitchd"), ("process.failed", "ovs-vswitchd")]
    assert "no space left" in events.problems()[0]
