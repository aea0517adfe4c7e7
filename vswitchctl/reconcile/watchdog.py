"""Detect a hanging reconcile loop by watching the thread that holds the loop's lock.

A thread holds the lock while it applies or previews changes, and reports its progress. The thread counts as
hanging after `HANG_TIMEOUT` seconds without a report. Slow work does not count as a hang while the reports
continue.
"""

import logging
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import inf
from typing import Final, NamedTuple

from vswitchctl.errors import Unreachable
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

HANG_TIMEOUT: Final = scaled(40.0)
"""The reconcile loop is considered stuck after this many seconds without progress.

The value is longer than the timeout for requests to the switch, so that waiting for a dead switch is not
mistaken for a hang.
"""

CHECK_INTERVAL: Final = 1.0

REMEDY: Final = (
    "find the stack trace of the hanging thread in the daemon's log, then restart the daemon: 'systemctl "
    "restart vswitchctl', or 'vswitchctl down' and 'vswitchctl up'"
)


class Activity(NamedTuple):
    """Describes what a reconcile thread is currently doing, for hang detection.

    `since` is the time at which the work started. The thread is considered stuck if it reports no progress by
    `deadline`. Both times come from `time.monotonic()`.
    """

    thread: int
    step: str
    since: float
    deadline: float

    @property
    def reason(self) -> str:
        """Return the status message that explains in which step the reconcile loop hangs."""
        return (
            "the daemon cannot apply changes, because the thread that applies them (the reconcile loop) "
            f"hangs (current step: {self.step})"
        )


class WatchedLock:
    """A reentrant lock with hang detection.

    If the thread that holds the lock hangs, the waiting threads get an exception.
    """

    def __init__(self, timeout: float = HANG_TIMEOUT) -> None:
        self._timeout = timeout
        self._lock = threading.RLock()
        self._depth = 0
        self._holder: Activity | None = None
        # The activity inside `watching`, which runs without the lock.
        self._unlocked: Activity | None = None

    def __enter__(self) -> None:
        self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()

    def acquire(self, timeout: float = -1, *, outlast_hang: bool = False) -> bool:
        """Acquire the lock, or return False after `timeout` seconds. A negative timeout means no limit.

        Raise Unreachable if the reconcile loop is stuck. Pass `outlast_hang=True` to keep waiting in that
        case.
        """
        deadline = inf if timeout < 0 else time.monotonic() + timeout
        wait = 0.0
        while not self._lock.acquire(timeout=wait):
            hang = None if outlast_hang else self.hang()
            if hang is not None:
                raise Unreachable(hang.reason, REMEDY)
            wait = min(CHECK_INTERVAL, deadline - time.monotonic())
            if wait <= 0:
                return False
        self._depth += 1
        if self._depth == 1:
            self._holder = self._activity(threading.get_ident(), "reading the state of the host")
        return True

    def release(self) -> None:
        """Release the lock."""
        self._depth -= 1
        if not self._depth:
            self._holder = None
        self._lock.release()

    def progress(self, step: str = "", wait: float = 0.0) -> None:
        """Restart the hang timer, because the work under the lock has made progress.

        The thread that holds the lock and its worker threads call this method.

        - `step` describes the next step. The default is the previous description.
        - `wait` extends the timeout for the next step, in seconds.
        """
        holder = self._holder
        if holder is not None:
            self._holder = self._activity(holder.thread, step or holder.step, wait)

    @contextmanager
    def watching(self, step: str) -> Iterator[None]:
        """Enable hang detection for the code in the `with` block. This method does not acquire the lock."""
        self._unlocked = self._activity(threading.get_ident(), step)
        try:
            yield
        finally:
            self._unlocked = None

    def hang(self) -> Activity | None:
        """Return the step in which the reconcile loop is stuck, or None if the loop is not stuck."""
        now = time.monotonic()
        for activity in (self._holder, self._unlocked):
            if activity is not None and activity.deadline < now:
                return activity
        return None

    def seconds_until_hang(self) -> float:
        """Return the shortest time after which the loop can count as stuck, or 0 if it is stuck now."""
        now = time.monotonic()
        remaining = [activity.deadline - now for activity in (self._holder, self._unlocked) if activity]
        return max(0.0, min([self._timeout, *remaining]))

    def _activity(self, thread: int, step: str, wait: float = 0.0) -> Activity:
        now = time.monotonic()
        return Activity(thread, step, now, now + self._timeout + wait)


@contextmanager
def watchdog(lock: WatchedLock, host: str, on_change: Callable[[str], None]) -> Iterator[None]:
    """Run a background thread that detects hangs of the reconcile loop and logs each hang once.

    `on_change` is called with the reason when a hang begins, and with an empty string when the hang ends.
    """
    stopped = threading.Event()

    def check() -> None:
        reported: Activity | None = None
        while not stopped.wait(max(CHECK_INTERVAL, lock.seconds_until_hang())):
            hang = lock.hang()
            if hang == reported:
                continue
            if hang is None:
                LOG.warning("%s: the reconcile loop no longer hangs", host)
            else:
                seconds = time.monotonic() - hang.since
                LOG.error(
                    "%s: %s. The loop has made no progress for %.0f seconds. The stack traces follow:\n%s",
                    host,
                    hang.reason,
                    seconds,
                    _stacks(hang),
                )
            reported = hang
            on_change("" if hang is None else hang.reason)

    threading.Thread(target=check, name=f"watchdog-{host}", daemon=True).start()
    try:
        yield
    finally:
        stopped.set()


def _stacks(hang: Activity) -> str:
    """Return the stack traces of the hanging thread and of the reconcile loop's worker threads."""
    # sys._current_frames is a documented function, although its name begins with an underscore.
    frames = sys._current_frames()
    text = ""
    for thread in threading.enumerate():
        is_involved = thread.ident == hang.thread or thread.name.startswith(("beside_", "flows_"))
        if thread.ident in frames and is_involved:
            stack = "".join(traceback.format_stack(frames[thread.ident]))
            text += f"Stack of thread '{thread.name}':\n{stack}"
    return text.rstrip()
