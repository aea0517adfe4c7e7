"""Frozen reference cycles are freed once the heap has grown and the daemon is idle."""

import gc
import sys
import threading
import time
import weakref
from collections.abc import Iterator

import pytest

from tests.support.waiting import until
from vswitchctl.compiler import gc_pause
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.daemon import garbage
from vswitchctl.daemon.heap_size import heap_bytes


class Request:
    def __init__(self, blocks: int) -> None:
        self.itself = self
        self.data = [object() for _ in range(blocks)]


class Daemon:
    """Stands for the rest of the daemon, and counts how often the collector asks whether it is changing."""

    def __init__(self) -> None:
        self.changing = False
        self.asked = 0

    def is_changing(self) -> bool:
        self.asked += 1
        return self.changing


@without_collecting
def leak(share_of_heap: float, kind: type[Request] = Request) -> weakref.ref[Request]:
    """Make a cycle that is unreachable before the freeze wakes the collector."""
    return weakref.ref(kind(int(sys.getallocatedblocks() * share_of_heap)))


@pytest.fixture
def daemon(monkeypatch: pytest.MonkeyPatch) -> Iterator[Daemon]:
    monkeypatch.setattr(gc_pause, "LONG", 0.0)
    monkeypatch.setattr(garbage, "QUIET_SECONDS", 0.02)
    monkeypatch.setattr(garbage, "IDLE_SHARE", 0.5)
    gc.collect()  # If the garbage of earlier tests were freed later, it would offset the growth.
    daemon = Daemon()
    collector = garbage.GarbageCollector(daemon.is_changing)
    sizes: list[int] = []

    def measure() -> int:
        sizes.append(heap_bytes())
        return sizes[-1]

    monkeypatch.setattr(garbage, "heap_bytes", measure)
    collector.start()
    # The worker looks once at its start. It must not meet a cycle that the test is still building.
    until(lambda: sizes, "the collector has looked at the heap")
    yield daemon
    collector.close()
    gc.unfreeze()


def test_a_frozen_cycle_is_freed_after_the_change_has_ended(daemon: Daemon) -> None:
    daemon.changing = True
    request = leak(0.3)
    until(lambda: daemon.asked >= 3, "the collector waits for the change")
    assert request() is not None
    daemon.changing = False
    until(lambda: request() is None, "the cycle is freed")


def test_a_small_cycle_that_holds_a_large_body_is_freed(daemon: Daemon) -> None:
    class Upload(Request):
        def __init__(self, blocks: int) -> None:
            super().__init__(blocks)
            self.body = bytes(heap_bytes() // 4)

    request = leak(0, Upload)
    until(lambda: request() is None, "the cycle is freed")


def test_a_daemon_that_is_never_idle_collects_too(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(garbage, "PATIENCE", 0.1)
    daemon.changing = True
    request = leak(0.3)
    until(lambda: request() is None, "the cycle is freed")


def test_little_growth_causes_no_collection(daemon: Daemon) -> None:
    request = leak(0.003)
    time.sleep(10 * garbage.QUIET_SECONDS)
    assert request() is not None
    assert not daemon.asked


def test_a_finalizer_may_wait_for_a_thread_that_works_without_the_collector(daemon: Daemon) -> None:
    """Like the finalizer of a connection that waits for a thread which reads rows."""
    ended: list[bool] = []

    class Connection(Request):
        def __del__(self) -> None:
            thread = threading.Thread(target=without_collecting(lambda: None), daemon=True)
            thread.start()
            thread.join(5)
            ended.append(not thread.is_alive())

    leak(0.3, Connection)
    until(lambda: ended, "the finalizer has run")
    assert ended == [True]
