"""What a host keeps of guests that left it."""

import time
from dataclasses import replace

import pytest

from vswitchctl.model.state.migrated_vms import CLUSTER, Arrival, Move
from vswitchctl.vms.migration.departed_vms import OutgoingMigrations
from vswitchctl.vms.migration.state_machine import Guest, GuestState

MOVE = Move("hv1", "site", "db1", 1, "hv2", "br0")
ARRIVAL = Arrival("hv2", "site", "db1", ported=True, running=True)
LEAVING = Guest("site", "db1", "hv1", "br0", GuestState.LEAVING, True, arrivals=(ARRIVAL,), domain="db1")
GONE = Guest("site", "db1", "hv1", "br0", GuestState.ABSENT, ported=False, moves=(MOVE,), domain="db1")


def test_how_long_it_stood_still_is_waited_for() -> None:
    said: list[int] = []
    departures = OutgoingMigrations(
        "hv1", lambda _: "handed", lambda _domain, _since: said[0] if said else None
    )
    departures.begin([LEAVING])
    departures.update([LEAVING], [MOVE])
    assert not departures.update([GONE], [MOVE])
    assert departures.waiting
    said.append(41)
    assert departures.update([GONE], [MOVE])
    assert not departures.waiting
    assert [(one.handover, one.paused) for one in departures.kept] == [("handed", 41)]


@pytest.mark.parametrize("state", [GuestState.LEAVING, GuestState.ABSENT])
def test_one_that_leaves_faster_than_this_host_looks_has_its_pause(state: GuestState) -> None:
    """It stood still, and libvirt measured that, before this host saw it so; or it was gone by then."""
    told: list[float] = []

    def paused(_: str, since: float) -> int | None:
        return 41 if told and told[0] >= since else None

    departures = OutgoingMigrations("hv1", lambda _: "handed", paused)
    departures.begin([replace(LEAVING, state=GuestState.RUNNING)])
    told.append(time.monotonic())
    departures.begin([replace(LEAVING, state=state)])
    departures.update([replace(LEAVING, state=state)], [MOVE])
    departures.begin([GONE])
    assert departures.update([GONE], [MOVE])
    assert [(one.handover, one.paused) for one in departures.kept] == [("handed", 41)]


def test_one_that_was_shut_off_here_has_not_left() -> None:
    departures = OutgoingMigrations("hv1", lambda _: "handed", lambda _domain, _since: None)
    off = replace(LEAVING, state=GuestState.ABSENT, arrivals=())
    departures.begin([replace(LEAVING, state=GuestState.RUNNING)])
    departures.begin([off])
    departures.update([off], [])
    assert not departures.update([replace(GONE, moves=(MOVE._replace(host=CLUSTER),))], [])
    assert not departures.waiting


def test_a_handover_is_recorded_before_libvirt_reports_anything(monkeypatch: pytest.MonkeyPatch) -> None:
    """A VM that was already paused disappears from the source host without the state LEAVING."""
    monkeypatch.setattr("vswitchctl.vms.migration.departed_vms.MEASURED_SECONDS", 0.0)
    departures = OutgoingMigrations("hv1", lambda _: "handed", lambda _domain, _since: None)
    absent = replace(LEAVING, state=GuestState.ABSENT)
    for guest, moves in ((replace(LEAVING, state=GuestState.RUNNING), []), (absent, [MOVE]), (GONE, [MOVE])):
        departures.begin([guest])
        departures.update([guest], moves)
    assert [(one.handover, one.paused) for one in departures.kept] == [("handed", 0)]


def test_a_handover_is_recorded_if_its_first_write_fails() -> None:
    """The error skips `update`, and the next evaluation already sees the VM on the destination host."""
    departures = OutgoingMigrations("hv1", lambda _: "handed", lambda _domain, _since: 41)
    departures.begin([LEAVING])
    departures.begin([GONE])
    assert departures.update([GONE], [MOVE])
    assert [(one.handover, one.paused) for one in departures.kept] == [("handed", 41)]


def test_a_guest_that_is_declared_no_more_is_not_waited_for_longer(monkeypatch: pytest.MonkeyPatch) -> None:
    departures = OutgoingMigrations("hv1", lambda _: "handed", lambda _domain, _since: None)
    departures.begin([LEAVING])
    departures.update([LEAVING], [MOVE])
    departures.update([GONE], [MOVE])
    assert departures.waiting
    monkeypatch.setattr("vswitchctl.vms.migration.departed_vms.MEASURED_SECONDS", 0.0)
    assert departures.update([], [])
    assert not departures.waiting
