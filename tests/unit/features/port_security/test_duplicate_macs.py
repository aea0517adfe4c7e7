"""Which MACs that switches learned or refused are a second machine's, and how often that is an event."""

from tests.support.samples.learned_macs import INTENT, MAC, seen
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.telemetry.fault_events import FaultEvents
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.features.lan.loops import find_mac_faults, report_mac_faults
from vswitchctl.features.port_security.duplicate_macs import duplicates, find_faults
from vswitchctl.model.views.events import EventKind


def test_only_a_declared_mac_at_another_port_is_a_second_machine_s() -> None:
    for view, second in (
        (seen("learned", "br-a", "wan"), True),
        (seen("learned", "br-b", "br-a"), False),  # left there by the machine itself before it moved
        (seen("learned", "br-a", "a:i"), False),
        (seen("refused", "br-b", "b:i"), True),
        (seen("refused", "br-a", "other:i", network="alien"), False),
        (seen("learned", "br-a", "wan", mac="02:00:00:00:00:99"), False),
    ):
        assert [one.end for one in duplicates([view], INTENT)] == ["a:i"] * second, view
    assert not list(duplicates([seen("learned", "br-a", "wan")], {})), "of a topology that is gone"


def test_doctor_names_it_once() -> None:
    found = list(duplicates([seen("learned", "br-a", "wan")], INTENT))
    (said,) = find_faults(found, [])
    assert (
        f"{MAC} belongs to t/interfaces/a:i" in said.reason
        and "behind 'wan' (port eth1 of bridge br-a)" in said.reason
    )
    assert not list(find_faults(found, [said])), "a Linux bridge has told already"


def test_one_that_comes_and_goes_is_one_event() -> None:
    journal = Journal()
    wan, other = seen("learned", "br-a", "wan"), seen("refused", "br-b", "b:i")
    looks = iter([[wan], [other], [wan], [], [wan, other]])

    def detect() -> Detection:
        return report_mac_faults(find_mac_faults(next(looks), (), INTENT, "hv1"), lambda _: None)

    events = FaultEvents([detect], journal, Instruments())
    for _ in range(5):
        events.poll()
    assert journal.counts() == {EventKind.MAC_DUPLICATE: 2}
