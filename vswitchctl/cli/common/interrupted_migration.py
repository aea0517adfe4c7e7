"""Handle Ctrl-C (SIGINT) during a migration: ask the daemon to abort, and still report the outcome."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

from vswitchctl.errors import Aborted, UserError, VswitchctlError

ABORT_RETRY_INTERVAL = 0.5
"""The number of seconds between abort requests. The first request may arrive before the migration starts."""


@contextmanager
def ended_by_interrupt(end: Callable[[], object]) -> Iterator[None]:
    """Handle the first Ctrl-C by calling `end` repeatedly in a background thread.

    After the first Ctrl-C, a UserError in the block is raised as Aborted. A second Ctrl-C interrupts the
    command as usual.
    """
    finished = threading.Event()

    def tell() -> None:
        while not finished.is_set():
            # The abort request fails if the migration has ended or the daemon has stopped. The command itself
            # reports both cases.
            with suppress(VswitchctlError):
                end()
            finished.wait(ABORT_RETRY_INTERVAL)

    abort_thread = threading.Thread(target=tell, name="interrupt", daemon=True)

    def interrupted(_number: int, _frame: FrameType | None) -> None:
        signal.signal(signal.SIGINT, previous_handler)
        abort_thread.start()

    previous_handler = signal.signal(signal.SIGINT, interrupted)
    try:
        yield
    except UserError as error:
        if abort_thread.ident is None:
            raise
        raise Aborted(error.message, error.remedy) from error
    finally:
        signal.signal(signal.SIGINT, previous_handler)
        finished.set()
        if abort_thread.ident is not None:
            abort_thread.join()
