"""A loop outside differs from a second machine by a frame that comes back."""

from tests.support.samples.learned_macs import INTENT, MAC, seen
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.telemetry.fault_events import FaultEvents
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.features.lan.loops import (
    PROBE_INTERVAL,
    find_faults,
    find_mac_faults,
    probe_mac,
    report_mac_faults,
)
from vswitchctl.model.views.connections import MacView
from vswitchctl.model.views.events import EventKind


def learned(mac: str = MAC, age: float = 1.0) -> MacView:
    return seen("learned", "br-a", "wan", mac=mac).model_copy(update={"ofport": 7, "age": age})


PROBE = learned(probe_mac("t", "hv1"))


def test_a_probe_that_comes_back_is_a_loop_and_else_there_is_a_second_machine() -> None:
    for views, loops, machines in (
        ([learned()], 0, 1),
        ([learned(), PROBE], 1, 0),
        ([learned(), learned(probe_mac("t", "hv2"))], 0, 1),  # of another host on this LAN
        ([learned(), learned(probe_mac("t", "hv1"), age=3 * PROBE_INTERVAL)], 0, 1),  # it is gone
    ):
        found = find_mac_faults(views, (), INTENT, "hv1")
        assert (len(found.loops), len(found.duplicates)) == (loops, machines)
    (said,) = find_faults(find_mac_faults([PROBE], (), INTENT, "hv1").loops)
    assert (said.severity, said.entity) == ("down", "nodes/wan")


def test_nothing_is_sent_without_a_sign_and_a_loop_is_told_once() -> None:
    journal, instruments, sent = Journal(), Instruments(), list[int]()
    looks = iter([[], [learned()], [learned(), PROBE], [learned(), PROBE], [learned(), PROBE], []])

    def detect() -> Detection:
        faults = find_mac_faults(next(looks), (), INTENT, "hv1")
        return report_mac_faults(faults, lambda places: sent.append(len(places)))

    events = FaultEvents([detect], journal, instruments)
    waits = [events.poll() for _ in range(6)]
    assert sent == [1, 1], "one for each look that finds a sign"
    assert waits[1] < waits[0]
    assert journal.counts() == {EventKind.LOOP_FOUND: 1, EventKind.LOOP_ENDED: 1}
    values = {
        sample.labels["entity"]: sample.value
        for metric in instruments.collect()
        if metric.name == "vswitchctl_uplink_loops"
        for sample in metric.samples
    }
    assert values == {"nodes/wan": 0.0}, "it is gone"


def test_the_status_is_checked_as_soon_as_a_loop_begins_or_ends() -> None:
    looks = iter([[], [PROBE], [PROBE], [], []])
    error_counts = list[int]()

    def detect() -> Detection:
        return report_mac_faults(find_mac_faults(next(looks), (), INTENT, "hv1"), lambda _: None)

    def check_status() -> None:
        (detection,) = events.detections
        error_counts.append(len(list(detection.faults(()))))

    events = FaultEvents([detect], Journal(), Instruments(), check_status)
    for _ in range(5):
        events.poll()
    assert error_counts == [1, 0]
