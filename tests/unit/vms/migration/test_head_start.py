"""When a VM pauses to migrate away, its handover goes first, and no worker misses a change."""

import threading
from queue import Queue

import pytest

from tests.support.waiting import PATIENCE
from vswitchctl.daemon import loop_setup


def test_the_other_workers_wake_once_after_the_head_start(monkeypatch: pytest.MonkeyPatch) -> None:
    may_end = threading.Event()
    monkeypatch.setattr(
        threading, "Timer", lambda _, end: threading.Thread(target=lambda: may_end.wait() and end())
    )
    woken = Queue[str]()
    notifier = loop_setup.ChangeNotifier()
    notifier.hand_over = lambda: woken.put("handover")
    notifier.subscribe(lambda: woken.put("other"))
    notifier.notify_leaving()
    notifier.notify()
    may_end.set()
    assert [woken.get(timeout=PATIENCE) for _ in range(4)] == ["handover", "handover", "handover", "other"]
    notifier.notify()
    assert list(woken.queue) == ["handover", "other"]
