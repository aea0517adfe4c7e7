"""A listing does not wait again for a part that is known to be silent, whereas `status` does."""

import threading
from collections.abc import Iterator

import pytest

from tests.support.waiting import until
from vswitchctl.diagnostics.health import monitor
from vswitchctl.diagnostics.health.check import Check, HealthSnapshot
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.passes import Pass


class NextHop:
    def __init__(self) -> None:
        self.health = Health.DOWN
        self.may_finish = threading.Event()
        self.may_finish.set()
        check = Check(self._probe, ("next-hop",))
        self.monitor = monitor.HealthMonitor(lambda: HealthSnapshot("hv1", {}, Pass()), [check])

    def _probe(self, _: HealthSnapshot) -> list[Fault]:
        self.may_finish.wait(60)
        return [Fault(self.health, kind="next-hop", name="192.0.2.1")]

    def reported(self, *, recent: bool) -> Health:
        (view,) = self.monitor.views(recent=recent)
        return view.health


@pytest.fixture
def hop(monkeypatch: pytest.MonkeyPatch) -> Iterator[NextHop]:
    """Every run counts as one that has waited for its timeout."""
    monkeypatch.setattr(monitor, "CACHE_INTERVAL", 0)
    monkeypatch.setattr(monitor, "PROBE_TIMEOUT", 0)
    monkeypatch.setattr(monitor, "OBSERVATION_TIMEOUT", 1)
    hop = NextHop()
    yield hop
    hop.may_finish.set()


def test_a_listing_reports_the_known_silence_until_the_new_probe_has_ended(hop: NextHop) -> None:
    assert hop.reported(recent=True) == Health.DOWN
    hop.may_finish.clear()
    assert hop.reported(recent=True) == Health.DOWN
    assert hop.reported(recent=False) == Health.UNKNOWN, "it has waited in vain for the new probe"
    hop.health = Health.OK
    hop.may_finish.set()
    until(lambda: hop.reported(recent=True) == Health.OK, "the listing shows the reply")


@pytest.mark.parametrize(("health", "max_age"), [(Health.OK, 600), (Health.DOWN, 0)])
def test_a_good_or_an_old_result_does_not_stand_in(hop: NextHop, monkeypatch, health, max_age) -> None:
    monkeypatch.setattr(monitor, "MAX_UNAFFECTED_AGE", max_age)
    hop.health = health
    assert hop.reported(recent=True) == health
    hop.may_finish.clear()
    assert hop.reported(recent=True) == Health.UNKNOWN
