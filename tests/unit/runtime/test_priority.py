"""Readers stop for urgent work, but not for ever, and not while that work may need their lock."""

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from types import SimpleNamespace

import pytest

from tests.support.differential.generator import load
from vswitchctl.model.derived import derived
from vswitchctl.reconcile.watchdog import WatchedLock
from vswitchctl.runtime import priority
from vswitchctl.runtime.priority import (
    LINGER_SECONDS,
    MAX_WAIT_SECONDS,
    SHARE_SECONDS,
    SMALL_READ_SECONDS,
    UrgentWork,
    give_way,
    holding,
    must_give_way,
    reading,
    urgent,
)

PERIOD = MAX_WAIT_SECONDS + SHARE_SECONDS


@pytest.fixture(autouse=True)
def clock(monkeypatch) -> SimpleNamespace:
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(priority, "monotonic", lambda: clock.now)
    monkeypatch.setattr(priority, "URGENT_WORK", UrgentWork())
    return clock


def in_worker_thread[T](function: Callable[[], T]) -> T:
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(copy_context().run, function).result()


def test_only_a_reader_that_is_not_small_stops_and_only_for_urgent_work(clock):
    with reading():
        with urgent():
            assert not must_give_way()
            clock.now += SMALL_READ_SECONDS
            assert must_give_way()
        assert must_give_way(), "another thread may be about to continue the work"
        clock.now += LINGER_SECONDS
        assert not must_give_way()
    with urgent():
        assert not must_give_way()


def test_readers_get_their_share_while_urgent_work_hangs(clock):
    with reading(), urgent():
        for period in range(3):
            clock.now = period * PERIOD + MAX_WAIT_SECONDS / 2
            assert must_give_way()
            clock.now = period * PERIOD + MAX_WAIT_SECONDS + SHARE_SECONDS / 2
            assert not must_give_way()


@pytest.mark.parametrize("gap", [0.0, 0.04, SHARE_SECONDS / 2, SHARE_SECONDS + 0.1])
def test_no_rhythm_of_urgent_work_starves_the_readers(clock, gap):
    free = 0.0
    with reading():
        while clock.now < 20 * PERIOD:
            with urgent():
                for _ in range(190):
                    clock.now += 0.01
                    free += 0.0 if must_give_way() else 0.01
            clock.now += gap
            free += max(0.0, gap - LINGER_SECONDS)
    assert free / clock.now > 0.95 * SHARE_SECONDS / PERIOD


def test_the_thread_of_the_event_loop_never_waits(clock, monkeypatch):
    waiting = []
    monkeypatch.setattr(UrgentWork, "wait", lambda _: waiting.append(threading.get_ident()))
    with reading(), urgent():
        clock.now += 1
        give_way()
        worker = in_worker_thread(lambda: give_way() or threading.get_ident())
    assert waiting == [worker]


def test_a_reader_leaves_the_lock_to_urgent_work_and_does_not_stop_once_it_has_it(clock, monkeypatch):
    lock = WatchedLock()
    steps = []

    def take_lock_for_urgent_work() -> None:
        with holding(lock, timeout=0) as is_held:
            steps.append(("urgent", is_held))

    def read() -> None:
        with holding(lock, timeout=0) as is_held, holding(lock, timeout=0):
            give_way()
            steps.append(("reader", is_held))

    with ThreadPoolExecutor(1) as loop_thread, reading(), urgent():
        monkeypatch.setattr(
            UrgentWork, "wait", lambda _: loop_thread.submit(take_lock_for_urgent_work).result()
        )
        clock.now += 1
        in_worker_thread(read)
        assert must_give_way()
    assert steps == [("urgent", True), ("reader", True)]


@derived("nodes")
def _would_stop(topology) -> bool:
    return must_give_way()


def test_a_reader_does_not_stop_while_other_threads_may_wait_for_its_derived_result(clock):
    topology = load({"name": "one", "nodes": {"br0": {"kind": "bridge"}}})
    with reading(), urgent():
        clock.now += 1
        assert not _would_stop(topology)
        assert must_give_way()
