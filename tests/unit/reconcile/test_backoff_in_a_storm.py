"""In a boot storm, one pass follows the other, and each finds VMs that have started while it ran."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, OvsState, Owner
from vswitchctl.model.topology import Topology
from vswitchctl.reconcile import backoff
from vswitchctl.reconcile.backoff import MIN_RETRY_INTERVAL, BackOff
from vswitchctl.reconcile.device_diff import WiringPlan
from vswitchctl.reconcile.device_pass import DevicePass

VM = Owner("t", "links/br0--vm")
PORT = Change(Kind.PORT, Action.ADD, "vnet0", VM, None, None, "declared, not there")


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(backoff, "time", clock)
    return clock


def test_a_vm_that_starts_during_a_pass_is_plugged_by_the_next(clock: SimpleNamespace) -> None:
    retries = BackOff()
    retries.note({VM}, tried=set(), overtaken=set())
    assert retries.allowed([PORT]) == [PORT]
    retries.note({VM}, tried={VM}, overtaken=set())
    assert retries.allowed([PORT]) == [], "a failed attempt is delayed"
    assert retries.next_due() == MIN_RETRY_INTERVAL


def test_a_delay_that_ends_during_a_pass_does_not_grow(clock: SimpleNamespace) -> None:
    retries = BackOff()
    retries.note({VM}, tried={VM}, overtaken=set())
    assert retries.allowed([PORT]) == []
    clock.now += 2 * MIN_RETRY_INTERVAL
    retries.note({VM}, tried=set(), overtaken=set())
    assert retries.allowed([PORT]) == [PORT]
    retries.note({VM}, tried={VM}, overtaken=set())
    assert retries.next_due() == clock.now + 2 * MIN_RETRY_INTERVAL


def test_a_failure_without_a_change_of_a_device_is_retried_ever_later(clock: SimpleNamespace) -> None:
    """A refused flow is such a failure."""
    retries = BackOff()
    for delay in (0.5, 1.0, 2.0):
        retries.note({VM}, tried=set(), overtaken=set())
        assert retries.next_due() == clock.now + delay
        clock.now += delay


@pytest.mark.parametrize("was_planned", [False, True])
def test_a_missing_port_has_failed_only_if_the_pass_knew_of_it(was_planned: bool) -> None:
    devices = object.__new__(DevicePass)
    devices._plan = lambda: WiringPlan(ovs_up=[PORT])
    devices._initial_plan = WiringPlan(ovs_up=[PORT] * was_planned)
    devices._tried = {Owner("t", "links/br0--other")}
    devices._attempted = []
    devices._failures = {}
    devices._state = SimpleNamespace(protection=SimpleNamespace(repair=dict), stale_ports=lambda *_: [])
    devices._flows = SimpleNamespace(pending={}, failures={})
    devices._intent = {"t": Stored(Topology(name="t"), 1, {})}
    devices._backoff = BackOff()
    devices.desired = DesiredState()
    devices.netlink = None
    devices.ovs = SimpleNamespace(errors={}, owned=OvsState(), bonds={})
    outcome = devices.outcomes({})["t"]
    assert (VM in outcome.failures, VM in outcome.pending) == (was_planned, not was_planned)
    assert not outcome.verified
    assert devices._backoff.next_due() is not None, "another pass follows"
