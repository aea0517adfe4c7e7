"""The collector is off while any thread works without it, and on again after the last one."""

import gc
import threading
import time

import pytest

from vswitchctl.compiler import gc_pause
from vswitchctl.compiler.gc_pause import without_collecting


def test_the_collector_is_on_again_after_the_last_of_two_threads() -> None:
    assert gc.isenabled()
    entered = threading.Event()
    leave = threading.Event()

    @without_collecting
    def long() -> None:
        entered.set()
        leave.wait(10)

    thread = threading.Thread(target=long)
    thread.start()
    assert entered.wait(10)
    assert without_collecting(gc.isenabled)() is False
    assert not gc.isenabled(), "another thread still works without it"
    leave.set()
    thread.join()
    assert gc.isenabled()


def test_an_error_and_a_collector_that_was_off_leave_it_as_it_was() -> None:
    with pytest.raises(ZeroDivisionError):
        without_collecting(lambda: 1 / 0)()
    assert gc.isenabled()
    gc.disable()
    try:
        without_collecting(lambda: None)()
        assert not gc.isenabled()
    finally:
        gc.enable()


def test_what_long_work_made_is_not_looked_at_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """Even where as many objects were freed: the collector counts the difference."""
    monkeypatch.setattr(gc_pause, "LONG", 0.0)
    before = gc.get_freeze_count()
    made = without_collecting(lambda: [[] for _ in range(100)])()
    try:
        assert gc.get_freeze_count() >= before + len(made)
    finally:
        gc.unfreeze()


def test_a_function_that_only_waits_freezes_nothing(monkeypatch):
    freezes = []
    monkeypatch.setattr(gc, "freeze", lambda: freezes.append(True))
    monkeypatch.setattr(gc_pause, "LONG", 0.2)
    gc.collect(0)
    without_collecting(time.sleep)(gc_pause.LONG)
    assert not freezes
