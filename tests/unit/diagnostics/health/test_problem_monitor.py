"""The monitor logs each problem once at its start and once at its end, whatever its kind."""

import logging

import pytest

from vswitchctl.api.status import neighbours
from vswitchctl.diagnostics.health.problem_monitor import CHECK_INTERVAL, CONFIRMATION_DELAY, ProblemMonitor
from vswitchctl.errors import Unreachable
from vswitchctl.model.views.status import ProblemView


def problem(kind="future", severity="down", reason="it is broken", **fields):
    return ProblemView(
        cause=f"{kind}:hv1", kind=kind, severity=severity, reason=reason, remedy="Mend it", **fields
    )


class Site:
    def __init__(self, caplog):
        caplog.set_level(logging.INFO)
        self._caplog, self._now, self._found = caplog, 0.0, ()
        self.monitor = ProblemMonitor(lambda: self._now)
        self.monitor.find = self._find

    def _find(self):
        if self._found and isinstance(self._found[0], Exception):
            raise self._found[0]
        return self._found

    def check(self, *found, times=1):
        """Let the monitor find these problems, and return the lines that it logs."""
        self._found = found
        self._caplog.clear()
        for _ in range(times):
            self.delay = self.monitor.check()
            self._now += self.delay
        return [f"{record.levelname} {record.message}" for record in self._caplog.records]


@pytest.fixture
def site(caplog):
    return Site(caplog)


def test_a_problem_of_a_new_kind_is_listed_at_once_and_logged_when_it_has_lasted(site):
    assert site.check(problem()) == []
    assert (site.monitor.problems, site.delay) == ((problem(),), CONFIRMATION_DELAY)
    assert site.check(problem(), times=3) == [
        "ERROR problem began (future, down): it is broken. Remedy: Mend it"
    ]
    seconds = round(CONFIRMATION_DELAY + 3 * CHECK_INTERVAL)
    assert site.check(times=2) == [f"INFO problem ended (future, after {seconds} seconds): it is broken"]
    assert (site.monitor.problems, site.monitor.checks) == ((), 6)


def test_only_a_lost_host_causes_events(site):
    events = []
    site.monitor.record_event = events.append
    lost = problem("host", reason="host hv1 does not reply", hosts=("hv1",))
    site.check(lost, problem(), times=3)
    site.check(times=2)
    assert [(event.kind, event.message) for event in events] == [
        ("host.lost", "host hv1 does not reply"),
        ("host.back", "host hv1 replies again"),
    ]


def test_a_passing_problem_is_not_logged(site):
    assert site.check(problem()) + site.check() + site.check(problem()) == []


@pytest.mark.parametrize(
    "found", [problem(severity="degraded"), problem(severity="unknown"), problem("vm-interface")]
)
def test_lesser_problems_are_warnings(site, found):
    (line,) = site.check(found, times=2)
    assert line.startswith("WARNING problem began")


def test_a_new_reason_is_logged_but_a_new_count_is_not(site):
    site.check(problem(reason="stuck for 5 seconds"), times=2)
    later = problem(reason="stuck for 25 seconds")
    assert site.check(later, times=2) == []
    (line,) = site.check(later, problem(reason="the disk is full"), times=3)
    assert line.startswith("ERROR problem changed (future, down): stuck for 25 seconds; the disk is full")
    assert len(site.monitor.problems) == 1


@pytest.mark.parametrize(
    "cover", [problem("switch"), problem("uplink", explains=("future:hv1",)), Unreachable("no reply")]
)
def test_a_problem_does_not_end_while_another_hides_it(site, cover):
    site.check(problem(), times=2)
    (line,) = site.check(cover, times=2)
    assert line.startswith("ERROR problem began")
    assert problem() in site.monitor.problems
    assert [line.split(" (")[0] for line in site.check()] == ["INFO problem ended"] * 2


@pytest.mark.parametrize("count", [1, 2, 3, 10])
def test_every_host_is_watched_by_the_two_hosts_that_it_watches(count):
    hosts = [f"hv{number}" for number in range(count)]
    for host in hosts:
        watchers = {other for other in hosts if host in neighbours(other, hosts)}
        assert watchers == neighbours(host, hosts) and len(watchers) == min(2, count - 1)
