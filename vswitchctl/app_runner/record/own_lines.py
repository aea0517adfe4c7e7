"""Pick the user's own lines from a stack."""

import inspect
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path
from types import FrameType

import os_ken

from vswitchctl.runtime.app_record import Lines

MAX_LINES = 4

_OS_KEN = Path(os_ken.__file__).parent
_RUNNER = Path(__file__).parent.parent
_CALLS_HANDLERS = str(Path(__file__).with_name("handlers.py"))

Stack = tuple[tuple[str, int], ...]
"""The file and the line of each call, beginning with the innermost."""


def read_stack(frame: FrameType | None, depth: int) -> Stack:
    """Return a frame and its callers up to the handler. `traceback` would take longer than a packet-in."""
    calls = []
    for _ in range(depth):
        if frame is None or (file := frame.f_code.co_filename) == _CALLS_HANDLERS:
            break
        calls.append((file, frame.f_lineno or _find_previous_line(frame)))
        frame = frame.f_back
    return tuple(calls)


def _find_previous_line(frame: FrameType) -> int:
    """The jump at the end of a loop may have no line (PEP 626), and that is where a busy thread pauses."""
    code = frame.f_code
    lines = [line for start, _, line in code.co_lines() if line and start <= frame.f_lasti]
    return lines[-1] if lines else code.co_firstlineno


class OwnLines:
    """A file is the user's if it defines an app, or if it belongs neither to Python nor to a package."""

    def __init__(self, apps: Iterable[type]) -> None:
        self._app_files = set[str]()
        for app in apps:
            for base in app.__mro__:
                file = getattr(inspect.getmodule(base), "__file__", "")
                if not Path(file).is_relative_to(_OS_KEN):
                    self._app_files.add(file)
        installed = [folder for folder in map(Path, sys.path) if any(folder.glob("*.dist-info"))]
        libraries = {*installed, sysconfig.get_path("stdlib"), _OS_KEN, _RUNNER} - {Path.cwd()}
        self._libraries = ("<", *(f"{folder}/" for folder in libraries))
        self._folders = (_OS_KEN.parent, _RUNNER, Path.cwd())

    def only_own(self, stack: Stack) -> Lines:
        own = [self._format(file, line) for file, line in stack if self._is_own(file)]
        return tuple(own[:MAX_LINES])

    def select(self, stack: Stack) -> Lines:
        """Return the user's lines, or else the line of the library that has acted on its own."""
        return self.only_own(stack) or tuple(self._format(*call) for call in stack[:1])

    def _is_own(self, file: str) -> bool:
        return file in self._app_files or not file.startswith(self._libraries)

    def _format(self, file: str, line: int) -> str:
        for folder in self._folders:
            file = file.removeprefix(f"{folder}/")
        return f"{file}:{line}"
