"""Background workers go on, whatever their work raises."""

from collections.abc import Iterator
from queue import Queue
from types import SimpleNamespace

import pytest

from tests.support.waiting import until
from vswitchctl.diagnostics.doctor.reconcile import task_faults
from vswitchctl.diagnostics.doctor.site_status import site_status
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.diagnostics.health.processes import list_checks
from vswitchctl.errors import Unreachable
from vswitchctl.model.views.status import StatusView
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.runtime.worker import REPORTED_FAILURES, Worker, failing_tasks


@pytest.mark.parametrize("error", [Unreachable("it is silent"), KeyError("a topology that has just gone")])
def test_work_that_failed_is_done_again(error: Exception) -> None:
    """Else one odd line of conntrack would end the transfer of connections until the daemon is restarted."""
    runs = Queue[None]()
    errors = [error]

    def work() -> None:
        runs.put(None)
        if errors:
            raise errors.pop()

    worker = Worker("tests", work)
    worker.start()
    try:
        runs.get(timeout=10)
        worker.wake()
        runs.get(timeout=10)
    finally:
        worker.close()


class Task:
    """A background task whose runs end as the test says."""

    def __init__(self) -> None:
        self.results = Queue[Exception | None]()
        self.runs = Queue[None]()
        self.worker = Worker("tests", self._work)

    def _work(self) -> float:
        self.runs.put(None)
        error = self.results.get(timeout=10)
        if error is not None:
            raise error
        return 0.0

    def end_runs(self, error: Exception | None, count: int = 1) -> None:
        for _ in range(count):
            self.results.put(error)
            self.runs.get(timeout=10)


@pytest.fixture
def task(monkeypatch: pytest.MonkeyPatch) -> Iterator[Task]:
    monkeypatch.setattr("vswitchctl.runtime.worker.RETRY_SECONDS", 0.0)
    monkeypatch.setattr("vswitchctl.runtime.worker.DEFECT_SECONDS", 0.0)
    task = Task()
    task.worker.start()
    task.runs.get(timeout=10)
    yield task
    task.worker.stop()
    task.results.put(None)
    task.worker.close()


def read_status() -> StatusView:
    sources = SimpleNamespace(loop=SimpleNamespace(snapshot=Snapshot))
    parts = list_checks(sources, tuple)[0].run(HealthSnapshot("hv1", {}, Pass()))
    findings = [fault.as_finding() for fault in task_faults("hv1")]
    return site_status([part.as_health() for part in parts], [], [], findings)


def test_status_and_doctor_name_a_crashing_task_until_it_succeeds(task: Task) -> None:
    task.end_runs(KeyError("web"), REPORTED_FAILURES - 1)
    assert read_status().healthy
    task.end_runs(KeyError("web"))
    message = "the background task 'tests' keeps failing: vswitchctl has a defect (KeyError)"
    (problem,) = read_status().problems
    assert (problem.severity, problem.reason) == ("degraded", f"host hv1 has a problem: {message}")
    assert [fault.reason for fault in task_faults("hv1")] == [message]
    task.end_runs(None)
    assert read_status().healthy
    task.end_runs(KeyError("web"))
    assert read_status().healthy, "a success starts the count again"


def test_an_expected_error_is_reported_only_if_it_lasts(task: Task, monkeypatch: pytest.MonkeyPatch) -> None:
    task.end_runs(Unreachable("it is silent"), 2 * REPORTED_FAILURES)
    assert not failing_tasks()
    monkeypatch.setattr("vswitchctl.runtime.worker.TOLERATED_SECONDS", 0.0)
    task.end_runs(Unreachable("it is silent"))
    assert failing_tasks() == ["the background task 'tests' keeps failing: it is silent"]


def test_a_stopped_task_is_no_longer_reported(task: Task) -> None:
    task.end_runs(KeyError("web"), REPORTED_FAILURES)
    assert failing_tasks()
    task.worker.stop()
    task.results.put(KeyError("web"))
    until(lambda: not failing_tasks(), "the report ends")


def test_an_expected_error_is_a_warning_only_if_the_retry_fails_too(task: Task, monkeypatch, caplog) -> None:
    monkeypatch.setattr("vswitchctl.runtime.worker.RETRY_SECONDS", 0.3)
    caplog.set_level("INFO")
    task.end_runs(Unreachable("it is silent"), 2)
    assert [record.levelname for record in caplog.records] == ["INFO", "WARNING"]
