"""Keeps an ordinary script from changing the computer. This is no sandbox: a script can evade all of it."""

from __future__ import annotations

import builtins
import io
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Final, Self

if TYPE_CHECKING:
    from vswitchctl.topology.formats.mininet_import.recorder import Recorder

NO_PID: Final = 2**22 + 1
"""No process has this ID (see pid_max in proc(5))."""

_PROCESS_EVENTS: Final = frozenset({"os.exec", "os.fork", "os.forkpty", "os.posix_spawn"})
"""The other ways to start a process, from Python's table of audit events."""


class FinishedProcess:
    """Stands in for a `subprocess.Popen` that has succeeded without any output."""

    pid = NO_PID
    returncode = 0
    __class_getitem__: ClassVar[Any] = classmethod(lambda cls, _: cls)

    def __init__(self, args: object, **options: object) -> None:
        self.args = args
        is_text = any(map(options.get, ("text", "universal_newlines", "encoding", "errors")))
        self._output = "" if is_text else b""
        self.stdin = self.stdout = self.stderr = Path(os.devnull).open("r+" if is_text else "r+b")  # noqa: SIM115

    def communicate(self, *_: object, **__: object) -> tuple[object, object]:
        return self._output, self._output

    def wait(self, *_: object, **__: object) -> int:
        return 0

    poll = kill = terminate = send_signal = wait

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stdout.close()


def command_text(command: object) -> str:
    return shlex.join(map(str, command)) if isinstance(command, list | tuple) else str(command)


def record_side_effects(recorder: Recorder) -> None:
    """Replace the functions that start programs or write files, before anything imports them by name."""

    class Popen(FinishedProcess):
        def __init__(self, args: object, *_: object, **options: object) -> None:
            super().__init__(args, **options)
            recorder.command("", command_text(args))

    def audit(event: str, arguments: tuple[object, ...]) -> None:
        if event in _PROCESS_EVENTS:
            raise PermissionError("the import starts no processes")
        # A script would otherwise send its flows to the REST API of a running controller.
        if event == "socket.connect" and recorder.net is not None:
            recorder.recording.omit(f"a connection to {arguments[1]}")
            raise ConnectionRefusedError("the import opens no connections")

    real_open = open

    def open_file(file: Any, mode: str = "r", *arguments: Any, **options: Any) -> Any:
        # An experiment would otherwise replace its earlier results with empty ones.
        writes = not {"w", "a"}.isdisjoint(mode)
        if writes and not isinstance(file, int) and Path(os.fsdecode(file)).is_file():
            recorder.recording.omit(f"a change to the file {file}")
            file = os.devnull
        return real_open(file, mode, *arguments, **options)

    vars(subprocess).update(Popen=Popen)
    vars(os).update(system=lambda command: Popen(command).returncode)
    vars(os).update(getuid=lambda: 0, geteuid=lambda: 0)  # Mininet and many scripts insist on root.
    vars(builtins).update(open=open_file)
    vars(io).update(open=open_file)
    sys.addaudithook(audit)
