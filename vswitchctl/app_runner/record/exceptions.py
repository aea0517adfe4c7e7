"""Remember the exceptions that end a handler or a thread of an app."""

import logging
import sys
import threading
import time
from traceback import format_exception_only, walk_tb
from typing import Any

import gevent
from os_ken.lib import hub

from vswitchctl.app_runner.record.newest import Newest
from vswitchctl.app_runner.record.own_lines import OwnLines, Stack
from vswitchctl.runtime.app_record import AppException, Lines

MAX_PLACES = 100
MAX_TEXT = 200


class Exceptions:
    def __init__(self, lines: OwnLines) -> None:
        self._lines = lines
        self._by_place = Newest[Lines, AppException](MAX_PLACES)

    def watch_threads(self) -> None:
        """Listen where `hub.spawn`, gevent and `threading` print the exception of a thread."""
        print_green = gevent.get_hub().print_exception
        print_standard = threading.excepthook

        def on_log(_: logging.LogRecord) -> bool:
            self._note_if_own(sys.exception())
            return True

        def on_green(context: Any, kind: Any, error: Any, traceback: Any) -> None:
            self._note_if_own(error)
            print_green(context, kind, error, traceback)

        def on_standard(failure: threading.ExceptHookArgs) -> None:
            self._note_if_own(failure.exc_value)
            print_standard(failure)

        hub.LOG.addFilter(on_log)
        gevent.get_hub().print_exception = on_green
        threading.excepthook = on_standard

    def _note_if_own(self, error: object) -> None:
        if isinstance(error, Exception) and self._lines.only_own(_stack_of(error)):
            self.note(error)

    def note(self, error: BaseException) -> AppException:
        text = " ".join("".join(format_exception_only(error)).split())
        noted = AppException(text[:MAX_TEXT], self._lines.select(_stack_of(error)), time.monotonic())
        self._by_place.put(noted.lines, noted)
        return noted

    def list_all(self) -> tuple[AppException, ...]:
        return tuple(self._by_place.copy().values())


def _stack_of(error: BaseException) -> Stack:
    calls = [(frame.f_code.co_filename, line) for frame, line in walk_tb(error.__traceback__)]
    return tuple(reversed(calls))
