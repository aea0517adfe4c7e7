"""Sets up the daemon's process: memory allocator, garbage collector, thread switching and stack dumps."""

from __future__ import annotations

import ctypes
import faulthandler
import gc
import signal
import sys

from vswitchctl import logs
from vswitchctl.settings import Settings

SWITCH_SECONDS = 0.001
"""Python's thread switch interval: how long a compile may delay a thread that a socket has woken. The default
of 5 ms, for each of some hundred messages, was most of the duration of a flow dump."""

COLLECT = (700, 10, 10)
"""gc.set_threshold: Python's own. Commands, and the start, have another (`vswitchctl/cli/main.py`)."""

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD, M_ARENA_MAX = -1, -3, -8
"""Options of mallopt(3): malloc.h."""

LARGE = 128 * 1024
"""Bytes: the thresholds that glibc begins with."""


def return_memory() -> None:
    """Let glibc give memory back to the system, mallopt(3): its own limits grow with the largest block freed.

    One arena serves all threads, of which one at a time runs Python. Large blocks get pages of their own.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)  # another C library has none
    if mallopt is not None:
        for option, value in ((M_ARENA_MAX, 1), (M_MMAP_THRESHOLD, LARGE), (M_TRIM_THRESHOLD, LARGE)):
            mallopt(option, value)


def set_up(settings: Settings) -> None:
    """Set up the allocator, the log, stack dumps and thread switching. Call this before any thread starts."""
    return_memory()
    logs.set_up(settings.log_level, settings.log_format)
    sys.setswitchinterval(SWITCH_SECONDS)
    # faulthandler writes from the signal handler itself, so the dump also works while Python is deadlocked.
    # Source: https://docs.python.org/3/library/faulthandler.html
    faulthandler.register(signal.SIGUSR1, all_threads=True)


def after_imports() -> None:
    """Exempt what was imported from garbage collections, which are as usual from here on."""
    gc.freeze()
    gc.set_threshold(*COLLECT)
