"""The lock of the reconcile loop tells a long pass from a pass that hangs."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from vswitchctl.errors import Unreachable
from vswitchctl.reconcile import watchdog
from vswitchctl.reconcile.watchdog import HANG_TIMEOUT, WatchedLock


class Clock:
    now = 0.0

    def monotonic(self) -> float:
        return self.now


def test_only_a_holder_without_progress_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Clock()
    lock = WatchedLock()
    monkeypatch.setattr(watchdog, "time", clock)
    with lock, ThreadPoolExecutor(1) as other_thread:
        for _ in range(10):
            clock.now += HANG_TIMEOUT * 0.9
            assert lock.hang() is None
            lock.progress()
        lock.progress("deleting ports", wait=HANG_TIMEOUT)
        assert lock.seconds_until_hang() == HANG_TIMEOUT  # The next report can shorten the deadline.
        clock.now += HANG_TIMEOUT * 1.9
        assert lock.hang() is None
        assert lock.seconds_until_hang() == pytest.approx(HANG_TIMEOUT * 0.1)
        clock.now += HANG_TIMEOUT * 0.2
        assert lock.seconds_until_hang() == 0
        with pytest.raises(Unreachable, match=r"hangs \(current step: deleting ports"):
            other_thread.submit(lock.acquire).result()
    assert lock.hang() is None
