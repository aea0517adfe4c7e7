"""Tasks run side by side, and later ones reuse their threads."""

import threading

from tests.support.waiting import until
from vswitchctl.runtime import spare_threads
from vswitchctl.runtime.spare_threads import SpareThreads


def test_a_task_waits_for_no_other_and_idle_threads_end(monkeypatch):
    monkeypatch.setattr(spare_threads, "IDLE_SECONDS", 1.0)
    pool = SpareThreads("spare")
    threads = []
    for total in (3, 6):
        together = threading.Barrier(3, timeout=30)
        for _ in range(3):
            pool.run(lambda barrier=together: (barrier.wait(), threads.append(threading.current_thread())))
        until(lambda total=total: len(threads) == total and pool._idle._value == 3, "the tasks have ended")
    assert len(set(threads)) == 3
    until(lambda: not any(thread.is_alive() for thread in threads), "the threads have ended")
