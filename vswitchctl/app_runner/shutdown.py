"""End the apps in order on Ctrl-C, SIGTERM or SIGHUP, so that they lose nothing that they have recorded."""

import atexit
import gc
import io
import logging
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import gevent
from gevent.monkey import get_original
from greenlet import greenlet
from os_ken.base.app_manager import AppManager
from os_ken.controller import controller
from os_ken.lib import hub

from vswitchctl.app_runner.app_errors import format_traceback
from vswitchctl.runtime.app_record import HANGING

LOG = logging.getLogger(__name__)

_PATIENCE = 1.0
"""The seconds for which an app may finish its events and threads, before its method `close` is called."""
_ECHO = 0.2
"""Signals within these seconds count as one, because `timeout` signals both the process and its group."""

_native_lock, _start_native_thread = get_original("_thread", ["allocate_lock", "start_new_thread"])


def prepare() -> None:
    """Make a signal raise KeyboardInterrupt in the calling thread, because the others would swallow it."""
    main = hub.getcurrent()
    reader, writer = socket.socketpair()
    times: list[float] = []
    unheard = _native_lock()
    unheard.acquire()

    def on_signal(*_: object) -> None:
        times.append(time.monotonic())
        if len(times) > 1:
            # A later signal interrupts whatever runs, such as a loop that never lets another thread run.
            if times[-1] - times[0] > _ECHO:
                raise KeyboardInterrupt
        elif hub.getcurrent() is main:
            raise KeyboardInterrupt
        else:
            writer.send(b"!")
            _start_native_thread(repeat_if_unheard, ())

    def repeat_if_unheard() -> None:
        while not unheard.acquire(timeout=HANGING):
            os.kill(os.getpid(), signal.SIGTERM)

    def interrupt_main() -> None:
        reader.recv(1)
        unheard.release()
        hub.kill(main, KeyboardInterrupt)

    hub.spawn(interrupt_main)
    signal.signal(signal.SIGINT, on_signal)
    signal.signal(signal.SIGTERM, on_signal)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # `nohup` asks the process to outlive its terminal.
        signal.signal(signal.SIGHUP, on_signal)
    atexit.register(_flush_files)  # It runs after the functions that the apps register.


def close_apps(manager: AppManager) -> bool:
    """Stop and close each app, end all threads, and return whether that has worked."""
    results = []
    for name, app in list(manager.applications.items()):
        app.stop = partial(_call_with_patience, app.stop)
        results.append(_attempt(partial(manager.uninstantiate, name)))
    results.append(_attempt(manager.close))
    hub.sleep(0.05)  # This lets the connections send what the apps have queued in `close`.
    _end_threads()
    _limit_wait_at_exit()
    return all(results)


def _call_with_patience(stop: Callable[[], None]) -> None:
    """Call an app's `stop`, which waits for the app's threads although many of them never end."""
    thread = hub.spawn(stop)
    with hub.Timeout(_PATIENCE, False):
        thread.wait()


def _attempt(step: Callable[[], None]) -> bool:
    try:
        step()
    except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001 The other apps must still be closed.
        LOG.error("%s", format_traceback(error))
        return False
    return True


def _end_threads() -> None:
    """Raise GreenletExit in each green thread, which runs its `finally` and `with` blocks."""
    controller.LOG.disabled = True  # It would report the end of each connection as an error.
    threading.excepthook = _report_thread_error
    for thread in _find_objects(greenlet):
        if thread and thread.parent is gevent.get_hub():  # This spares the main thread and native ones.
            hub.kill(thread)


def _limit_wait_at_exit() -> None:
    """Keep Python from waiting forever for a `threading.Thread` that has caught its GreenletExit."""
    timeout = hub.Timeout(_PATIENCE)
    atexit.register(timeout.cancel)  # It runs after that wait, and before the functions of the apps.

    def report(failure: sys.UnraisableHookArgs) -> None:
        if failure.exc_value is not timeout:
            sys.__unraisablehook__(failure)

    sys.unraisablehook = report


def _report_thread_error(failure: threading.ExceptHookArgs) -> None:
    if failure.exc_type is not hub.TaskExit:
        threading.__excepthook__(failure)


def _flush_files() -> None:
    """Flush all open files. Python loses the buffer of one in a reference cycle (CPython issue 62052)."""
    for file in _find_objects(io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom):
        try:
            with suppress(ValueError):  # The file is closed.
                file.flush()
        except OSError as error:
            LOG.error("error: cannot write %s: %s", file.name, error.strerror)


def _find_objects(*kinds: type) -> list[Any]:
    # `isinstance` would run the code of proxy objects.
    return [one for one in gc.get_objects() if issubclass(type(one), kinds)]
