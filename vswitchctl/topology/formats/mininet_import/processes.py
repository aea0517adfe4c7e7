"""Stands in for the processes that a script or Mininet would start."""

from __future__ import annotations

import os
import shlex
from pathlib import Path
from typing import IO, Any, ClassVar, Final, Self

NO_PID: Final = 2**22 + 1
"""No process has this ID (see pid_max in proc(5))."""


class FinishedProcess:
    """Stands in for a `subprocess.Popen` that has succeeded without any output."""

    pid = NO_PID
    returncode = 0
    __class_getitem__: ClassVar[Any] = classmethod(lambda cls, _: cls)

    def __init__(self, args: object, **options: object) -> None:
        self.args = args
        is_text = any(map(options.get, ("text", "universal_newlines", "encoding", "errors")))
        self._output = "" if is_text else b""
        self.stdin = Path(os.devnull).open("w" if is_text else "wb")  # noqa: SIM115
        self.stdout = _ended_pipe("r" if is_text else "rb")
        self.stderr = _ended_pipe("r" if is_text else "rb")

    def communicate(self, *_: object, **__: object) -> tuple[object, object]:
        return self._output, self._output

    def wait(self, *_: object, **__: object) -> int:
        return 0

    poll = kill = terminate = send_signal = wait

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass


def _ended_pipe(mode: str) -> IO[Any]:
    """Return an output that reports POLLHUP, for which Mininet's `errRun` and `pmonitor` wait."""
    reader, writer = os.pipe()
    os.close(writer)
    return os.fdopen(reader, mode)


def command_text(command: object) -> str:
    return shlex.join(map(str, command)) if isinstance(command, list | tuple) else str(command)
