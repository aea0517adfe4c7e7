"""Which tunnels are dead, by what BFD says of them as time goes by."""

from __future__ import annotations

from vswitchctl.model.state.resources import PortKey
from vswitchctl.reconcile.loop import TUNNEL_STARTUP_TIMEOUT, DeadTunnels

A, B = PortKey("br", "a"), PortKey("br", "b")


def test_one_that_worked_is_dead_at_once_and_others_have_time() -> None:
    dead = DeadTunnels()
    assert dead({A: True, B: False}, 100) == {A}
    assert dead.next_due == 100 + TUNNEL_STARTUP_TIMEOUT
    assert dead({A: True, B: False}, 99.9 + TUNNEL_STARTUP_TIMEOUT) == {A}
    assert dead({A: True, B: False}, 100 + TUNNEL_STARTUP_TIMEOUT) == {A, B}
    assert dead.next_due is None


def test_each_has_its_own_time_and_those_that_work_are_forgotten() -> None:
    dead = DeadTunnels()
    dead({A: False}, 0)
    assert dead({A: False, B: False}, 1) == frozenset()
    assert dead.next_due == TUNNEL_STARTUP_TIMEOUT
    assert dead({B: False}, TUNNEL_STARTUP_TIMEOUT) == frozenset()
    assert dead({A: False, B: False}, TUNNEL_STARTUP_TIMEOUT + 1) == {B}
    assert dead({}, TUNNEL_STARTUP_TIMEOUT + 2) == frozenset()
    assert dead.next_due is None


def test_a_new_vswitchd_knows_of_no_failure_and_the_tunnel_is_dead_all_the_same() -> None:
    dead = DeadTunnels()
    dead({A: True}, 0)
    assert dead({A: False}, 1) == {A}
    assert dead({}, 2) == frozenset()
    assert dead({A: False}, 3) == frozenset()
