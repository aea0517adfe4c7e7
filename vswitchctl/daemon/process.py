"""Configure the daemon's memory allocator, garbage collector, thread switching and stack dumps."""

import ctypes
import faulthandler
import gc
import signal
import sys
from types import FrameType

from vswitchctl.runtime import logs
from vswitchctl.settings import Settings

THREAD_SWITCH_INTERVAL = 0.001
"""The interval in seconds at which Python switches between threads.

With the default of 5 ms, CPU-bound threads slow down the threads that read flows from the switch.
"""

GC_THRESHOLDS = (4000, 1, 6)
"""The thresholds of the garbage collector after startup (see `gc.set_threshold`).

A small change needs about 2,000 objects for a moment, which Python's default of 700 would scan every time.
The two other values keep the older generations about as frequent as with the defaults.
"""

# The parameter numbers for mallopt(3), as defined in malloc.h.
M_TRIM_THRESHOLD = -1
M_MMAP_THRESHOLD = -3
M_ARENA_MAX = -8

MALLOC_THRESHOLD = 128 * 1024
"""The value in bytes for malloc's M_MMAP_THRESHOLD and M_TRIM_THRESHOLD (glibc's default)."""


def configure_malloc() -> None:
    """Configure malloc to return freed memory to the operating system (see mallopt(3)).

    Fixed thresholds stop glibc from keeping large freed blocks. All threads share one malloc arena, because
    Python runs only one thread at a time.
    """
    # Skip the malloc settings if the C library is not glibc and lacks mallopt().
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        for option, value in (
            (M_ARENA_MAX, 1),
            (M_MMAP_THRESHOLD, MALLOC_THRESHOLD),
            (M_TRIM_THRESHOLD, MALLOC_THRESHOLD),
        ):
            mallopt(option, value)


def set_up(settings: Settings) -> None:
    """Set up the allocator, the log, stack dumps and thread switching. Call this before any thread starts."""
    configure_malloc()
    logs.set_up(settings.log_level, settings.log_format)
    sys.setswitchinterval(THREAD_SWITCH_INTERVAL)
    signal.signal(signal.SIGUSR1, _print_stacks)


def _print_stacks(_signal: int, _frame: FrameType | None) -> None:
    """Print the stack of every thread. A signal also interrupts the wait for a lock, as in a deadlock.

    `faulthandler.register` would read the frames of running threads without the GIL, which can crash the
    process (see `faulthandler_user` in CPython's Modules/faulthandler.c).
    """
    faulthandler.dump_traceback(all_threads=True)


def after_imports() -> None:
    """Exclude imported objects from garbage collection, and set the thresholds for the running daemon."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
