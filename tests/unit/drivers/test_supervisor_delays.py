"""The delay before a restart grows after crashes, but not after planned restarts."""

from contextlib import closing
from types import SimpleNamespace

from tests.support.waiting import until
from vswitchctl.drivers.processes import supervisor
from vswitchctl.drivers.processes.restart_log import RestartLog


def test_only_restarts_by_the_supervisor_count_as_attempts(tmp_path, monkeypatch):
    stopped_daemon = SimpleNamespace(name="intent", log="intent.log", pid=None)
    exits, attempts = ["planned", "planned", "crash", "planned", "crash", "crash"], []

    def start(record_restart):
        if exits.pop(0) == "crash":
            record_restart(stopped_daemon)

    def record_attempt(number):
        attempts.append(number)
        return 0.0

    monkeypatch.setattr(supervisor, "backoff", record_attempt)
    servers = supervisor.Servers("intent", lambda: (stopped_daemon,) if exits else (), start)
    with closing(supervisor.Supervisor(servers, RestartLog(tmp_path))) as running:
        running.start()
        until(lambda: not exits, "the supervisor has handled every exit")
    assert attempts == [0, 0, 0, 1, 1, 2]
