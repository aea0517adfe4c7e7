"""Run a function in a background thread on request, and retry the function after an error."""

import logging
import threading
import time
from collections.abc import Callable

from vswitchctl.errors import VswitchctlError
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

RETRY_SECONDS = 1.0
"""The number of seconds before a background task is retried after an expected error."""

DEFECT_SECONDS = 10.0
"""The number of seconds before a background task is retried after an unexpected exception.

Each failure logs a traceback. A call to `Worker.wake` ends the wait early.
"""

REPORTED_FAILURES = 3
"""A background task is reported once it has failed this many times in a row."""

TOLERATED_SECONDS = scaled(20.0)
"""An expected error must also last this long, because it is normal during a restart or an election."""

_failing: dict[Worker, str] = {}
"""A message for each worker of this process that keeps failing. Only a worker's thread writes its entry."""


def failing_tasks() -> list[str]:
    """Return a message for each background task that keeps failing and has not succeeded since."""
    return sorted(_failing.copy().values())


class Worker:
    """A background thread that runs a function on request. The class is thread-safe.

    If several requests arrive while the function is running, the function runs only once more.
    """

    def __init__(self, name: str, work: Callable[[], float | None], settle: float = 0.0) -> None:
        """Create a worker that calls `work` in a background thread, and retries after an exception.

        `work` returns the seconds until its next run, or None to sleep until `wake` is called.

        After `wake`, the worker waits `settle` seconds. This delay batches requests and lets more urgent
        tasks go first.
        """
        self._name = name
        self._work = work
        self._settle = settle
        self._changed = threading.Condition()
        self._is_requested = True
        self._closed = False
        self._failures = 0
        self._failing_since = 0.0
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Start the background thread, which runs the task once without waiting for a request."""
        self._thread.start()

    def wake(self) -> None:
        """Ask the background thread to run its task again, and return without waiting."""
        with self._changed:
            if not self._is_requested:  # A worker that is letting requests settle need not wake up for each.
                self._is_requested = True
                self._changed.notify()

    def prepare_exit(self) -> None:
        """Complete what needs the other workers. The daemon calls this before it closes any of them."""

    def close(self) -> None:
        """Stop the background thread, and wait for a running task to finish."""
        self.stop()
        if self._thread.is_alive():
            self._thread.join()

    def stop(self) -> None:
        """Ask the background thread to end after a running task, and return without waiting."""
        with self._changed:
            self._closed = True
            self._changed.notify()

    def _run(self) -> None:
        timeout: float | None = None
        while True:
            with self._changed:
                was_woken = self._changed.wait_for(lambda: self._is_requested or self._closed, timeout)
                if was_woken and self._settle:
                    self._changed.wait_for(lambda: self._closed, self._settle)
                self._is_requested = False
                if self._closed:
                    self._forget_failures()
                    return
            try:
                timeout = self._work()
            except VswitchctlError as error:
                self._count_failure(error.message, TOLERATED_SECONDS)
                # A task can fail once because a change has just deleted what it was reading.
                has_lasted = time.monotonic() - self._failing_since >= RETRY_SECONDS
                level = logging.WARNING if has_lasted else logging.INFO
                LOG.log(level, "the background task '%s' failed and will be retried: %s", self._name, error)
                timeout = RETRY_SECONDS
            except Exception as error:  # Keep the thread running even if the task has a bug.
                LOG.exception(
                    "the background task '%s' failed with an internal error and will be retried", self._name
                )
                self._count_failure(f"vswitchctl has a defect ({type(error).__name__})", 0.0)
                timeout = DEFECT_SECONDS
            else:
                self._forget_failures()

    def _count_failure(self, reason: str, tolerated_seconds: float) -> None:
        now = time.monotonic()
        if not self._failures:
            self._failing_since = now
        self._failures += 1
        if self._failures >= REPORTED_FAILURES and now - self._failing_since >= tolerated_seconds:
            _failing[self] = f"the background task '{self._name}' keeps failing: {reason}"

    def _forget_failures(self) -> None:
        self._failures = 0
        _failing.pop(self, None)
