"""After a change, only the probes that it may have affected are repeated."""

import threading
from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.support.simulation.changing_site import ChangingSite
from vswitchctl.compiler.compile import compile_topology
from vswitchctl.diagnostics.health import monitor
from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, infrastructure_subject
from vswitchctl.features.routing.health import next_hop_subject
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.resources import DesiredState, whole_topology
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.passes import Outcome, Pass


class Host:
    """A health monitor with one check, which names its result after the number of its run."""

    def __init__(self) -> None:
        self.site = ChangingSite(2, 6)
        self.health = Health.DOWN
        self.runs = 0
        self.may_finish = threading.Event()
        self.may_finish.set()
        self.generation = 0
        self.apply()
        observer = Check(self._observe, ("vlan",), subject=infrastructure_subject)
        self.monitor = monitor.HealthMonitor(lambda: self.snapshot, [observer])

    def apply(self) -> None:
        self.generation += 1
        stored, _ = self.site.inputs()
        outcome = Outcome(self.generation, verified=True, failures={}, pending={})
        intent = {"site": replace(stored, generation=self.generation)}
        self.snapshot = HealthSnapshot(
            "hv0", intent, Pass(number=self.generation, outcomes={"site": outcome})
        )

    def _observe(self, _: HealthSnapshot) -> list[Fault]:
        self.runs += 1
        name = str(self.runs)
        self.may_finish.wait(60)
        return [Fault(self.health, kind="vlan", name=name)]

    def reported_run(self, *, after_change: bool) -> str:
        (view,) = self.monitor.views(after_change=after_change)
        return view.name


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Host:
    monkeypatch.setattr(monitor, "CACHE_INTERVAL", 0)
    monkeypatch.setattr(monitor, "MAX_UNAFFECTED_AGE", 600)
    host = Host()
    assert host.reported_run(after_change=False) == "1"
    return host


def test_a_change_of_endpoints_and_acls_reports_the_earlier_fault_without_a_probe(host: Host) -> None:
    host.site.places[9] = 1
    host.site.port += 1
    host.apply()
    assert host.reported_run(after_change=True) == "1"
    assert host.reported_run(after_change=False) == "2"


def test_a_running_check_is_not_awaited(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(monitor, "OBSERVATION_TIMEOUT", 0)
    host.may_finish.clear()
    try:
        host.monitor.views()
        host.apply()
        assert host.reported_run(after_change=True) == "1"
    finally:
        host.may_finish.set()


def change_router(host: Host) -> None:
    host.site.affinity = "client"
    host.apply()


def lose_uplink(host: Host) -> None:
    host.apply()
    stored = replace(host.snapshot.intent["site"], failed=frozenset({("br0", "rack-br0")}))
    host.snapshot = replace(host.snapshot, intent={"site": stored})


def lag_behind(host: Host) -> None:
    last_pass = host.snapshot.last_pass
    host.apply()
    host.snapshot = replace(host.snapshot, last_pass=last_pass)


def fail_to_apply(host: Host) -> None:
    host.apply()
    outcome = Outcome(host.generation, verified=False, failures={whole_topology("site"): "no"}, pending={})
    host.snapshot = replace(host.snapshot, last_pass=Pass(outcomes={"site": outcome}))


def change_nothing(host: Host) -> None:
    pass


@pytest.mark.parametrize("event", [change_router, lose_uplink, lag_behind, fail_to_apply, change_nothing])
def test_the_probe_is_repeated_unless_a_change_has_surely_left_its_subject_alone(
    host: Host, event: Callable[[Host], None]
) -> None:
    event(host)
    assert host.reported_run(after_change=True) == "2"


def test_an_old_result_is_not_used(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(monitor, "MAX_UNAFFECTED_AGE", 0)
    host.apply()
    assert host.reported_run(after_change=True) == "2"


@pytest.mark.parametrize("health", [Health.UNKNOWN, Health.UNCHECKED])
def test_an_inconclusive_result_is_not_used(host: Host, health: Health) -> None:
    host.health = health
    assert host.reported_run(after_change=False) == "2"
    host.apply()
    assert host.reported_run(after_change=True) == "3"


def test_a_next_hop_that_is_an_endpoint_is_probed_after_every_change(host: Host) -> None:
    probes = compile_topology(*host.site.inputs(), ()).next_hop_probes
    outside = tuple(probe for probe in probes if probe.end == "rack-br0")
    assert outside and outside != probes
    for chosen, is_reusable in ((outside, True), (probes, False)):
        last_pass = replace(host.snapshot.last_pass, desired=DesiredState(next_hop_probes=chosen))
        assert (next_hop_subject(replace(host.snapshot, last_pass=last_pass)) is not None) == is_reusable
