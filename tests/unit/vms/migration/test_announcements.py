"""Which host announces a guest to physical switches, and when: at the hand-over, and back after a failure."""

from types import SimpleNamespace

import pytest

from tests.support.samples.shared_lan import site
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.vms.migration.arrived_vms import ArrivedVms
from vswitchctl.vms.migration.state_machine import Guest, GuestState

HANDED_OVER = (Move("hv1", "site", "db", 1, "hv2", "br-1"),)


class Daemon:
    """The announcer of one host."""

    def __init__(self, host: str) -> None:
        self.intent = {"site": Stored(site(), 1, {"web": 1})}
        loop = SimpleNamespace(snapshot=lambda: Snapshot(Pass()))
        self.announcer = ArrivedVms(host, loop, SimpleNamespace())  # type: ignore[arg-type]

    def announces(self, state: GuestState, moves: tuple[Move, ...] = ()) -> bool:
        guest = Guest("site", "db", "hv1", "br-1", state, ported=True, moves=moves)
        return bool(self.announcer.announce_new([guest], self.intent))


def test_the_destination_announces_at_the_hand_over_once() -> None:
    destination = Daemon("hv2")
    assert not destination.announces(GuestState.COMING)
    assert destination.announces(GuestState.COMING, HANDED_OVER)
    assert not destination.announces(GuestState.RUNNING, HANDED_OVER)


@pytest.mark.parametrize("restarted", [False, True])
def test_the_source_announces_a_guest_that_goes_on_there(restarted: bool) -> None:
    """Physical switches have heard the destination by then. restarted: the source's daemon, meanwhile."""
    source = Daemon("hv1")
    assert not source.announces(GuestState.RUNNING)
    assert not source.announces(GuestState.LEAVING, HANDED_OVER)
    source = Daemon("hv1") if restarted else source
    assert not source.announces(GuestState.RUNNING, HANDED_OVER), "its hand-over is withdrawn first"
    assert source.announces(GuestState.RUNNING)
    assert not source.announces(GuestState.RUNNING)
