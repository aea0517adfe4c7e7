"""`eventlet.tpool`, which runs a blocking function in a thread of the operating system."""

import subprocess
from collections.abc import Callable
from functools import wraps
from typing import Any

import gevent
from gevent.monkey import get_original

_RealLock = get_original("_thread", "allocate_lock")


def execute(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    return gevent.get_hub().threadpool.apply(function, args, kwargs)


def allow_programs() -> None:
    """Let real threads run programs, although gevent can wait for a child only in the main thread."""
    for name in ("call", "check_call", "check_output", "run"):
        setattr(subprocess, name, _in_main_thread(getattr(subprocess, name)))


def _in_main_thread(function: Callable[..., Any]) -> Callable[..., Any]:
    main_hub = gevent.get_hub()

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        if gevent.get_hub() is main_hub:
            return function(*args, **kwargs)
        outcome: Any = None
        running = _RealLock()

        def run() -> None:
            nonlocal outcome
            try:
                outcome = function(*args, **kwargs)
            except BaseException as error:  # noqa: BLE001 - the waiting thread raises it
                outcome = error
            running.release()

        running.acquire()
        main_hub.loop.run_callback_threadsafe(gevent.spawn, run)
        running.acquire()
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    return call
