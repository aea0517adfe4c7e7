"""Show on a terminal what a slow command is doing."""

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Final

DELAY: Final = 2.0
"""A command shows its progress once it has run for this many seconds."""

INTERVAL: Final = 0.25

_STARTED: Final = time.monotonic()
_LINE: Final = threading.Lock()
"""The outermost step holds this lock, because only one can use the line."""


@dataclass
class Step:
    text: str


@contextmanager
def show_progress(text: str, overwrite_line: Callable[[str, int], int]) -> Iterator[Step]:
    step = Step(text)
    with ExitStack() as stack:
        if sys.stderr.isatty() and _LINE.acquire(blocking=False):
            stack.callback(_LINE.release)
            ended = threading.Event()
            thread = threading.Thread(target=_show, args=(step, ended, overwrite_line), daemon=True)
            thread.start()
            stack.callback(thread.join)
            stack.callback(ended.set)
        yield step


def _show(step: Step, ended: threading.Event, overwrite_line: Callable[[str, int], int]) -> None:
    width = 0
    while not ended.wait(INTERVAL):
        seconds = time.monotonic() - _STARTED
        if seconds >= DELAY:
            width = overwrite_line(f"{step.text} ({seconds:.0f} s)", width)
    if width:
        overwrite_line("", width)
