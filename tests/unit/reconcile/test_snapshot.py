"""Workers read snapshots that do not change, and the facts that they submit reach the next pass."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tests.support.samples.acl_lan import lan
from vswitchctl.compiler.compile import Compiler
from vswitchctl.errors import Unreachable
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import ObservedOvs, OvsState
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.passes import Outcome, Pass
from vswitchctl.reconcile.remote.switches import NoKernel, ReadOnlyIntentStore
from vswitchctl.reconcile.snapshot import TRANSFERRED_ZONES, Fact
from vswitchctl.topology.queries.number_holders import HostZones, holder_of

TOPOLOGY = lan({})
HOLDER = holder_of(TOPOLOGY, "interfaces/e0:i")
EMPTY_SWITCH = ObservedOvs(OvsState(), {}, {}, {}, frozenset(), ())


def idle_loop() -> Loop:
    state = HostState(NoKernel(), None, Compiler(load_apps()), lambda: False)
    return Loop(ReadOnlyIntentStore(dict), state, openflow=None, query_timeout=0)


def test_a_snapshot_does_not_see_later_changes() -> None:
    loop = idle_loop()
    before = loop.snapshot()
    loop.submit(TRANSFERRED_ZONES, frozenset({7}))
    loop.zones.follow(HostZones({"lan": Stored(TOPOLOGY, 1, {}, zones={"e0:i": 7})}, ""))
    loop.zones.flushed([(7, cookie(HOLDER.owner))])
    after = loop.snapshot()
    assert not before.fact(TRANSFERRED_ZONES) and not before.holders.has_zone(7, HOLDER)
    assert after.fact(TRANSFERRED_ZONES) == {7} and after.holders.has_zone(7, HOLDER)
    assert loop.preview.facts(EMPTY_SWITCH, loop.netlink.read()).carried == {7}


def test_only_a_changed_fact_requests_a_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = idle_loop()
    fact = Fact("a number", 0)
    requests = []
    monkeypatch.setattr(loop, "mark", lambda: requests.append(loop.snapshot().fact(fact)))
    for value in (0, 1, 1, 0):
        loop.submit(fact, value)
    assert requests == [1, 0]


def test_snapshots_and_facts_do_not_wait_for_a_busy_loop() -> None:
    loop = idle_loop()

    def work() -> None:
        loop.submit(TRANSFERRED_ZONES, frozenset({7}))
        assert loop.snapshot().fact(TRANSFERRED_ZONES) == {7}
        with loop.try_pause(0) as is_paused:
            assert not is_paused
        with pytest.raises(Unreachable, match="is busy"), loop.paused():
            pass

    with ThreadPoolExecutor(1) as thread, loop.paused():
        thread.submit(work).result(timeout=60)


@pytest.mark.timeout(30)
def test_a_held_status_is_reported_by_a_pass_that_needs_no_event():
    loop = idle_loop()
    reports = []
    loop.store = SimpleNamespace(
        report=lambda *report: reports.append(report),
        report_removed=lambda *_: None,
    )
    loop.state.uses = SimpleNamespace(next_due=None)
    loop._await_work()  # A new loop has work.
    loop._publish(Pass(outcomes={"site": Outcome(1, verified=True, failures={}, pending={})}))
    waiting = Outcome(2, verified=False, failures={}, pending={}, lacks_only_settings=True)
    edited = Pass(outcomes={"site": waiting})
    loop._report_status(edited, {"site": None})
    loop._publish(edited)
    assert not reports
    loop._await_work()
    loop._report_status(edited, {"site": None})
    assert reports == [("site", 2, "pending", "")]
