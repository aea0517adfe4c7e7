"""What switches count of NAT: by router and kind, and ports that are all in use."""

from collections import Counter

from tests.support.samples.nat_pool import POOL
from tests.support.simulation.compiled import allocated
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.telemetry import metric_families as families
from vswitchctl.diagnostics.telemetry.fault_events import FaultEvents
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.features.nat.exhausted_ports import (
    EXHAUSTION_TIMEOUT,
    ExhaustedPorts,
    ExhaustedRouter,
    report_exhaustion,
)
from vswitchctl.features.nat.metrics import HOOKS
from vswitchctl.model.document.nat import (
    COLLISION_RULE,
    EXHAUSTED_RULE,
    FLOATING_RULE,
    FORWARD_RULE,
    SOURCE_RULE,
)
from vswitchctl.model.state.counters import BridgeCounts
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.events import EventKind
from vswitchctl.pipeline.cookies import cookie, shown_rule
from vswitchctl.topology.load import load_text

EDGE = Owner("pool", "routers/edge")
INTENT = {"pool": allocated(load_text(POOL).require())}


def test_packets_count_for_the_kind_of_their_rule_on_all_bridges() -> None:
    one = BridgeCounts(
        rules={
            cookie(EDGE, 1): (99, 99),  # a route
            cookie(EDGE, FLOATING_RULE + 1): (1, 10),
            cookie(EDGE, FORWARD_RULE + 1): (2, 20),
            cookie(EDGE, FORWARD_RULE + 2): (3, 30),
            cookie(EDGE, SOURCE_RULE): (4, 40),
            cookie(EDGE, EXHAUSTED_RULE): (5, 50),
            cookie(EDGE, COLLISION_RULE): (99, 99),
        }
    )
    found = Counter()
    for family, labels, value in HOOKS.count(INTENT, {"a": one, "b": one}):
        found[family, *labels[2:]] += value
    expected = {(families.NAT_DROPS, "edge"): 10}
    for kind, packets in {"floating": 2, "forward": 10, "source": 8}.items():
        expected[families.NAT_PACKETS, "edge", kind] = packets
        expected[families.NAT_BYTES, "edge", kind] = 10 * packets
    assert found == expected
    assert {(family, *labels[2:]) for family, labels, _ in HOOKS.count(INTENT, {})} == set(expected)


def test_exhausted_ports_are_an_event_when_they_begin() -> None:
    clock = [0.0]
    ports, journal = ExhaustedPorts(lambda *_: False, lambda: clock[0]), Journal()
    dropped = iter([7, 7, 9, 12, 12, 12])  # 7 of them before this daemon started
    seen: list[tuple[ExhaustedRouter, ...]] = []

    def detect() -> Detection:
        counts = [{cookie(EDGE, EXHAUSTED_RULE): (next(dropped), 0)}]
        seen.append(ports(INTENT, counts))
        return report_exhaustion(seen[-1])

    events = FaultEvents([detect], journal, Instruments())
    for _ in range(6):
        events.poll()
        clock[0] += EXHAUSTION_TIMEOUT / 2
    assert [len(routers) for routers in seen] == [0, 0, 1, 1, 1, 0]
    (event,) = journal.after(0).events
    assert (event.kind, event.entity) == (EventKind.NAT_EXHAUSTED, "routers/edge")
    (router,) = seen[3]
    assert router.text in event.message and router.remedy in event.message
    _, _, remedy = router.remedy.partition("nat: ")
    pool = remedy.partition("'")[0]
    larger = load_text(POOL.replace("198.51.100.2-5", pool)).require()
    assert larger.routers["edge"].nat == pool == "198.51.100.2-198.51.100.9"


def test_a_rule_of_a_router_has_its_number_in_the_file() -> None:
    rules = 3, FLOATING_RULE + 1, FORWARD_RULE + 2, SOURCE_RULE, EXHAUSTED_RULE
    assert [shown_rule(EDGE, rule) for rule in rules] == [3, 1, 2, 0, 0]
    assert shown_rule(Owner("pool", "acls/web"), FLOATING_RULE + 1) == FLOATING_RULE + 1
