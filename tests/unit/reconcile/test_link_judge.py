"""Which tunnels are dead, by what BFD says of them as time goes by."""

from vswitchctl.model.state.link_verdicts import Symptom
from vswitchctl.model.state.resources import PortKey
from vswitchctl.reconcile.link_judge import STARTUP_TIMEOUT, LinkJudge

A, B = PortKey("br", "a"), PortKey("br", "b")


def dead(judge: LinkJudge, down: dict[PortKey, bool], now: float) -> frozenset[PortKey]:
    return judge.judge(down, {}, now).ports_with(Symptom.DOWN)


def test_one_that_worked_is_dead_at_once_and_others_have_time() -> None:
    judge = LinkJudge()
    assert dead(judge, {A: True, B: False}, 100) == {A}
    assert judge.next_due == 100 + STARTUP_TIMEOUT
    assert dead(judge, {A: True, B: False}, 99.9 + STARTUP_TIMEOUT) == {A}
    assert dead(judge, {A: True, B: False}, 100 + STARTUP_TIMEOUT) == {A, B}
    assert judge.next_due is None


def test_each_has_its_own_time_and_those_that_work_are_forgotten() -> None:
    judge = LinkJudge()
    dead(judge, {A: False}, 0)
    assert dead(judge, {A: False, B: False}, 1) == frozenset()
    assert judge.next_due == STARTUP_TIMEOUT
    assert dead(judge, {B: False}, STARTUP_TIMEOUT) == frozenset()
    assert dead(judge, {A: False, B: False}, STARTUP_TIMEOUT + 1) == {B}
    assert dead(judge, {}, STARTUP_TIMEOUT + 2) == frozenset()
    assert judge.next_due is None


def test_a_new_vswitchd_knows_of_no_failure_and_the_tunnel_is_dead_all_the_same() -> None:
    judge = LinkJudge()
    dead(judge, {A: True}, 0)
    assert dead(judge, {A: False}, 1) == {A}
    assert dead(judge, {}, 2) == frozenset()
    assert dead(judge, {A: False}, 3) == frozenset()
