"""Find the line at which an app hangs. This needs a native thread, because an app may never yield."""

import logging
import sys
import time
from collections.abc import Iterator
from typing import Any, NoReturn

import gevent
from gevent.monkey import get_original

from vswitchctl.app_runner.record.handlers import Call
from vswitchctl.app_runner.record.own_lines import OwnLines, read_stack
from vswitchctl.runtime.app_record import HANGING, Hang
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

SLOW = scaled(1.0)
"""A trace names a handler that has taken this many seconds."""
MAX_FRAMES = 100

_native_lock, _native_id = get_original("_thread", ["allocate_lock", "get_ident"])
_native_sleep = get_original("time", "sleep")


class Hangs:
    def __init__(self, running: dict[Any, Call], lines: OwnLines) -> None:
        self._running = running
        self._lines = lines
        self._loop = gevent.get_hub().loop
        self._starter = gevent.getcurrent()
        self._thread_id = _native_id()
        self._probing = _native_lock()
        self._unanswered = _native_lock()
        self._probed_at = 0.0

    def watch(self) -> NoReturn:
        """Log each hang once. A thread of an app can also begin to hang while no event arrives."""
        logged = set[float]()
        while True:
            _native_sleep(SLOW)
            hangs = dict(self._find(HANGING))
            for began, hang in hangs.items():
                if began not in logged:
                    LOG.warning("warning: %s", hang)
            logged = set(hangs)

    def list_all(self) -> tuple[Hang, ...]:
        return tuple(hang for _, hang in self._find(SLOW))

    def _find(self, limit: float) -> Iterator[tuple[float, Hang]]:
        """Yield each hang with the time of its beginning."""
        if self._can_switch():
            frames = {call.began: thread.gr_frame for thread, call in self._running.copy().items()}
        elif self._starter.gr_frame is None:  # A constructor is running, and may take its time.
            frames = {}
        else:  # One thread holds up all the others.
            frames = {self._probed_at: sys._current_frames().get(self._thread_id)}
        for began, frame in frames.items():
            seconds = time.monotonic() - began
            if seconds >= limit and (lines := self._lines.only_own(read_stack(frame, MAX_FRAMES))):
                yield began, Hang(seconds, lines)

    def _can_switch(self) -> bool:
        """Check whether the loop that switches between the green threads gets its turn."""
        with self._probing:
            if self._unanswered.acquire(blocking=False):
                self._probed_at = time.monotonic()
                self._loop.run_callback_threadsafe(self._unanswered.release)
            patience = max(0, self._probed_at + SLOW - time.monotonic())
            if not self._unanswered.acquire(timeout=patience):
                return False
            self._unanswered.release()
            return True
