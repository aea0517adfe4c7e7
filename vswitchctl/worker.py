"""Run a function in a background thread on request, and retry the function after an error."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

from vswitchctl.errors import VswitchctlError

LOG = logging.getLogger(__name__)

RETRY_SECONDS = 1.0
"""The worker waits this long before it retries after an expected error."""

DEFECT_SECONDS = 10.0
"""After an internal error, the worker waits this long or until it is woken. Each failure logs a traceback."""


class Worker:
    """A thread-safe background worker. All wake-ups during a run cause only one further run."""

    def __init__(self, name: str, work: Callable[[], float | None], settle: float = 0.0) -> None:
        """Create a worker that calls `work`.

        `work` returns the seconds until its next run, or None to wait for a wake-up. If `work` raises
        VswitchctlError, the worker retries. `settle` is the delay in seconds between a wake-up and its run.
        The delay merges a burst of changes into one run, and lets more urgent work finish first.
        """
        self._name = name
        self._work = work
        self._settle = settle
        self._changed = threading.Condition()
        self._dirty = True
        self._closed = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Start the thread; its first run needs no wake-up."""
        self._thread.start()

    def wake(self) -> None:
        """Request a run, as something may have changed. Returns at once."""
        with self._changed:
            self._dirty = True
            self._changed.notify()

    def close(self) -> None:
        """End the thread after the run in progress."""
        with self._changed:
            self._closed = True
            self._changed.notify()
        if self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        timeout: float | None = None
        while True:
            with self._changed:
                if self._changed.wait_for(lambda: self._dirty or self._closed, timeout) and self._settle:
                    self._changed.wait_for(lambda: self._closed, self._settle)
                self._dirty = False
                if self._closed:
                    return
            try:
                timeout = self._work()
            except VswitchctlError as error:
                LOG.warning("the background task '%s' failed and will be retried: %s", self._name, error)
                timeout = RETRY_SECONDS
            except Exception:  # The worker must continue after an internal error.
                LOG.exception(
                    "the background task '%s' failed with an internal error and will be retried", self._name
                )
                timeout = DEFECT_SECONDS
