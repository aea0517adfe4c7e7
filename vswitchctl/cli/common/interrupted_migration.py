"""Handle Ctrl-C (SIGINT) during a migration: ask the daemon to abort, and still report the outcome."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

from vswitchctl.errors import Aborted, UserError, VswitchctlError

ABORT_RETRY_INTERVAL = 0.5
"""The number of seconds between repeated requests to abort a migration.

The request is repeated because the first attempt may arrive before the migration has started.
"""


@contextmanager
def ended_by_interrupt(end: Callable[[], object]) -> Iterator[None]:
    """Make Ctrl-C abort the running VM migration by calling `end`.

    Raise Aborted once the migration has been aborted. A second Ctrl-C exits without waiting.
    """
    finished = threading.Event()

    def request_abort() -> None:
        while not finished.is_set():
            # The abort request fails if the migration has already ended or the daemon is down.
            # Ignore errors here, because the main thread reports the outcome of the migration.
            with suppress(VswitchctlError):
                end()
            finished.wait(ABORT_RETRY_INTERVAL)

    abort_thread = threading.Thread(target=request_abort, name="interrupt", daemon=True)

    def interrupted(_number: int, _frame: FrameType | None) -> None:
        signal.signal(signal.SIGINT, previous_handler)
        abort_thread.start()

    previous_handler = signal.signal(signal.SIGINT, interrupted)
    try:
        yield
    except UserError as error:
        if abort_thread.ident is None:  # The thread never started, so there was no Ctrl-C.
            raise
        raise Aborted(error.message, error.remedy) from error
    finally:
        signal.signal(signal.SIGINT, previous_handler)
        finished.set()
        if abort_thread.ident is not None:
            abort_thread.join()
