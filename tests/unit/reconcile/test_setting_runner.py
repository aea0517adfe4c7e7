"""One runner compares, retries and reports the settings of a host."""

import math
from collections.abc import Iterator
from threading import Event

import pytest

from tests.support.samples.acl_lan import lan
from tests.support.waiting import until
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, Owner, Remark
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges
from vswitchctl.reconcile.setting_runner import SettingRunner

OWNER = Owner("lan", "nodes/br")
TOPOLOGY = lan({})


class Table(HostSetting):
    """A setting whose place on the host is the dictionary `actual`."""

    name = "the table"

    def __init__(self, **wanted):
        self.wanted = wanted
        self.actual = {}
        self.differences = []
        self.error = None
        self.problems = {}
        self.may_apply = Event()
        self.has_left = False
        self.may_apply.set()

    def desired(self, inputs):
        return {key: Wanted(value, OWNER) for key, value in self.wanted.items()}

    def read(self, wanted, inputs):
        return dict(self.actual)

    def apply(self, difference, inputs):
        self.differences.append(difference)
        self.may_apply.wait(60)
        if self.error:
            raise self.error
        if not self.problems:
            self.actual = {key: value for key, value in {**self.actual, **difference}.items() if value}
        return self.problems

    def leave(self, inputs):
        self.has_left = True


class Host:
    def __init__(self, *settings):
        self.requested = Event()
        self.generation = 1
        self.runner = SettingRunner(settings, self.requested.set)
        self.runner.start()

    def inputs(self) -> SettingInputs:
        return SettingInputs("hv1", {"lan": Stored(TOPOLOGY, self.generation, {})}, DesiredState(), None)

    def reconcile(self) -> Outcome:
        self.requested.clear()
        outcomes = self.runner.judge(self.inputs(), {"lan": Outcome(self.generation, True, {}, {})})
        self.runner.passed(Pass(), Pass(), PassChanges())
        return outcomes["lan"]

    def next_outcome(self) -> Outcome:
        """Run the pass that the runner requests."""
        assert self.requested.wait(60)
        return self.reconcile()


@pytest.fixture
def host_with() -> Iterator:
    hosts = []
    yield lambda *settings: hosts.append(Host(*settings)) or hosts[-1]
    for host in hosts:
        host.runner.close()


def test_a_topology_is_in_sync_only_after_its_items_are_applied(host_with):
    table = Table(a=1, b=2)
    table.actual = {"b": 2, "leftover": 3}
    host = host_with(table)
    outcome = host.reconcile()
    assert outcome.pending == {OWNER: "the daemon has not updated the table yet"}
    assert not outcome.verified and outcome.lacks_only_settings
    assert host.next_outcome().verified
    assert table.differences == [{"a": 1, "leftover": None}]
    host.generation = 2
    assert host.reconcile().verified
    host.generation = 3
    table.wanted = {"a": 5}
    assert not host.reconcile().verified
    assert host.next_outcome().verified and table.actual == {"a": 5}


class ObstructedTable(Table):
    def desired(self, inputs):
        return {"a": Wanted(1, OWNER, self.problems["a"]), "b": Wanted(2, OWNER)}


def test_an_obstacle_is_left_to_the_problem_monitor(host_with, caplog):
    table = ObstructedTable()
    table.problems = {"a": Problem("pending", "libvirt is away"), "b": Problem("pending", "b is refused")}
    host_with(table).reconcile()
    until(lambda: "b is refused" in caplog.messages, "the other problem is logged")
    assert "libvirt is away" not in caplog.messages


class EarlyTable(Table):
    needs_only_bridges = True


def test_a_setting_that_needs_only_bridges_is_applied_during_the_pass(host_with):
    early = EarlyTable(a=1)
    late = Table(b=2)
    host = host_with(late, early)
    host.runner.start_early(host.inputs())
    until(lambda: host.runner.attempts()[EarlyTable].wanted, "the item is applied")
    assert not late.differences
    late.wanted = {}
    assert host.reconcile().verified
    assert early.differences == [{"a": 1}]


def test_a_topology_waits_for_an_early_setting_that_outlasts_the_pass(host_with):
    table = EarlyTable(a=1)
    table.may_apply.clear()
    host = host_with(table)
    host.runner.start_early(host.inputs())
    until(lambda: table.differences, "the setting has started")
    assert not host.reconcile().verified
    table.may_apply.set()
    assert host.next_outcome().verified
    assert table.differences == [{"a": 1}]


def test_a_change_without_an_edit_is_applied_and_needs_no_pass(host_with):
    table = Table()
    host = host_with(table)
    assert host.reconcile().verified
    table.wanted = {"a": 1}
    assert host.reconcile().verified
    until(lambda: host.runner.attempts()[Table].wanted, "the item is applied")
    assert table.actual == {"a": 1} and not host.requested.is_set()


@pytest.mark.parametrize("error", [ApplyError("no room"), OSError("no room"), KeyError("no room")])
def test_a_failure_is_reported_logged_once_and_retried(host_with, caplog, error):
    table = Table(a=1)
    table.error = error
    host = host_with(table)
    host.reconcile()
    assert "no room" in host.next_outcome().failures[OWNER]
    until(lambda: len(table.differences) > 1, "the item is tried again")
    table.error = None
    assert host.next_outcome().verified
    assert [record.levelname for record in caplog.records].count("WARNING") == 1


@pytest.mark.parametrize("outlasts_pass", [False, True])
@pytest.mark.parametrize("remaining", [{}, {"a": 1}])
def test_a_failure_is_logged_unless_a_pass_has_deleted_its_item(host_with, caplog, outlasts_pass, remaining):
    table = Table(a=1)
    table.problems = {"a": Problem("in-sync", "no such datapath")}
    table.may_apply.clear()
    host = host_with(table)
    host.reconcile()
    until(lambda: table.differences, "the setting has started")
    host.runner.begins()
    if not outlasts_pass:
        table.may_apply.set()
        assert host.requested.wait(60)
    table.wanted = remaining
    host.reconcile()
    table.may_apply.set()
    host.runner.close()
    assert caplog.text.count("no such datapath") == len(remaining)


def test_a_pass_that_hangs_hides_no_failure(host_with, caplog):
    table = Table(a=1)
    table.problems = {"a": Problem("in-sync", "no such datapath")}
    table.may_apply.clear()
    host = host_with(table)
    host.reconcile()
    host.runner.begins()
    table.may_apply.set()
    assert host.requested.wait(60)
    assert "no such datapath" not in caplog.text
    host.runner.hangs()
    assert caplog.text.count("no such datapath") == 1


def test_an_edit_is_not_failed_by_the_failure_of_an_earlier_generation(host_with):
    table = Table(a=1)
    table.problems = {"a": Problem("failed", "refused")}
    host = host_with(table)
    host.reconcile()
    assert host.next_outcome().failures
    host.generation = 2
    assert not host.reconcile().failures
    assert host.next_outcome().failures
    host.generation = 3
    table.wanted = {}
    assert host.reconcile().verified and host.reconcile().verified


def test_a_warning_leaves_the_topology_in_sync(host_with):
    table = Table(a=1)
    table.problems = {"a": Problem("in-sync", "no route")}
    host = host_with(table)
    host.reconcile()
    outcome = host.next_outcome()
    assert outcome.verified and outcome.remarks == {OWNER: Remark("in-sync", "no route")}


def test_a_value_that_is_not_read_back_keeps_the_topology_waiting(host_with):
    table = Table(a=0)  # The table does not keep this value.
    host = host_with(table)
    host.reconcile()
    assert host.next_outcome().pending


def test_an_unreachable_system_is_tried_again_without_a_failure(host_with):
    table = Table(a=1)
    table.error = Unreachable("no reply")
    host = host_with(table)
    host.reconcile()
    until(lambda: len(table.differences) > 1, "the item is tried again")
    outcome = host.reconcile()
    assert outcome.pending and not outcome.failures
    table.error = None
    assert host.next_outcome().verified


def test_a_blocked_setting_delays_no_other(host_with):
    blocked = Table(a=1)
    other = Table(b=2)
    blocked.may_apply.clear()
    host = host_with(blocked, other)
    host.reconcile()
    until(lambda: other.actual and blocked.differences, "the other setting is applied")
    assert host.reconcile().pending
    blocked.may_apply.set()
    until(lambda: host.reconcile().verified, "both settings are applied")


def test_a_known_obstacle_ends_the_wait_for_a_blocked_setting(host_with):
    table = Table(a=1)
    table.may_apply.clear()
    host = host_with(table)
    assert host.reconcile().pending
    until(lambda: table.differences, "the setting is blocked")
    table.desired = lambda _: {"a": Wanted(1, OWNER, Problem("pending", "no reply"))}
    for _ in range(2):
        outcome = host.reconcile()
        assert outcome.verified and outcome.remarks == {OWNER: Remark("pending", "no reply")}
    table.may_apply.set()


def test_drift_is_repaired_at_the_interval(host_with):
    table = Table(a=1)
    table.check_interval = 0.05
    host = host_with(table)
    host.reconcile()
    assert host.next_outcome().verified
    table.actual = {}
    until(lambda: table.actual, "the item is back")


def test_nothing_is_removed_if_the_wanted_items_are_unknown(host_with, caplog):
    table = Table()
    table.actual = {"a": 1}
    table.desired = lambda _: {}["missing"]
    host = host_with(table)
    host.reconcile()
    until(lambda: "because of an internal error" in caplog.text, "the error is logged")
    host.runner.close()
    assert table.actual == {"a": 1} and table.has_left


def test_a_destroyed_topology_fails_until_its_items_are_removed(host_with):
    def reconcile():
        host.requested.clear()
        outcomes = host.runner.judge(SettingInputs("hv1", {}, DesiredState(), None), {})
        host.runner.passed(Pass(), Pass(), PassChanges())
        return outcomes["lan"]

    table = Table(a=1)
    table.awaits_removal = True
    host = host_with(table)
    host.reconcile()
    assert host.next_outcome().verified
    table.problems = {"a": Problem("pending", "refused")}
    table.wanted = {}
    until(lambda: reconcile().failures == {OWNER: "refused"}, "the failure is reported")
    reconcile()
    table.problems = {}
    assert host.requested.wait(60)
    outcome = reconcile()
    assert outcome.gone and outcome.verified and not table.actual


def test_a_generation_with_the_same_items_does_not_wake_the_scheduler(host_with, monkeypatch):
    table = Table(a=1)
    host = host_with(table)
    host.reconcile()
    assert host.next_outcome().verified
    until(lambda: host.runner._next_comparison == math.inf, "the runner has nothing left to compare")
    wakes = []
    monkeypatch.setattr(host.runner._scheduler, "wake", lambda: wakes.append(host.generation))
    host.generation = 2
    host.reconcile()
    host.generation = 3
    table.wanted = {"a": 2}
    host.reconcile()
    assert wakes == [3]


def test_a_setting_is_polled_in_a_thread_only_when_its_peek_asks_for_that() -> None:
    class Watched(Table):
        peeks = 0
        peeks_at_polls = ()

        def peek(self):
            self.peeks += 1
            return 0.001 if self.peeks < 3 else 0.0

        def poll(self):
            self.peeks_at_polls += (self.peeks,)
            return 0.001 if self.peeks < 3 else 3600.0

    setting = Watched(a=1)
    host = Host(setting)
    try:
        host.reconcile()
        until(lambda: len(setting.peeks_at_polls) == 2, "the setting was polled again")
    finally:
        host.runner.close()
    assert setting.peeks_at_polls == (0, 3)
