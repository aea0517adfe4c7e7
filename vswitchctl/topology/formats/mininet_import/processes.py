"""Stands in for the processes that a script or Mininet would start."""

import os
import shlex
import signal
from os import access  # By this name, it does not count as a step of the script.
from typing import IO, Any, ClassVar, Final, Self

from vswitchctl.topology.formats.mininet_import import shell_text
from vswitchctl.topology.formats.mininet_import.journal import Journal
from vswitchctl.topology.formats.mininet_import.recording import NO_PID, Action, Step

_POLLS_UNTIL_END: Final = 100
"""A process seems to run when a script checks that it has started, and to end when a loop waits for that."""


def look_up_program(journal: Journal, line: str) -> str | None:
    """Return the true output of a line that only asks where a program is, and None for any other line."""
    if "which" not in line and "command" not in line:
        return None
    match [part.words for part in shell_text.split(line)]:
        case [["which", name] | ["command", "-v", name]] if "$" not in name and "||" not in line:
            for directory in (*os.get_exec_path(), "/usr/sbin", "/sbin"):  # Mininet runs as root.
                path = os.path.join(directory, name)  # noqa: PTH118
                if access(path, os.X_OK):
                    return f"{path}\n"
            journal.missing_program = name
            return ""
    return None


class RecordedProcess:
    """Stands in for a `subprocess.Popen` that succeeds without any output."""

    pid = NO_PID
    __class_getitem__: ClassVar[Any] = classmethod(lambda cls, _: cls)

    def __init__(self, journal: Journal, node: str, args: object, options: dict[str, Any]) -> None:
        self.args = args
        self._journal = journal
        self._is_text = any(map(options.get, ("text", "universal_newlines", "encoding", "errors")))
        self._streams: dict[str, IO[Any]] = {}
        self._polls_left = _POLLS_UNTIL_END
        text = shlex.join(map(str, args)) if isinstance(args, list | tuple) else str(args)
        answer = look_up_program(journal, text)
        self._output = answer or ""
        self._code = 1 if answer == "" else 0
        self.step: Step | None = None
        """None if the result is the true one."""
        if answer is None:
            self.step = journal.add(Action.SPAWN, text, node, process=len(journal.recording.steps) + 1)

    def _add(self, action: Action, text: str = "") -> None:
        if self.step is not None and self.step.node:
            self._journal.add(action, text, self.step.node, self.step.process)

    def _invent(self) -> None:
        if self.step is not None:
            self._journal.invent(f"the result of '{self.step.text}'")

    def _lose_track(self, event: str) -> None:
        """Record that the script waits for a host's process in a way that cannot be repeated."""
        if self.step is not None and self.step.node:
            self._journal.unknown(f"{event} '{self.step.text}'")

    def _take_input(self) -> None:
        if self.step is not None and self.step.node:
            self.step.doubt = "writes to the input of a process"

    def _pipe(self, name: str, content: str) -> IO[Any]:
        """Return an output that reports POLLHUP, for which Mininet's `errRun` and `pmonitor` wait."""
        self._lose_track("reads the output of")
        self._invent()
        if name not in self._streams:
            reader, writer = os.pipe()
            os.write(writer, content.encode())
            os.close(writer)
            self._streams[name] = os.fdopen(reader, "r" if self._is_text else "rb")
        return self._streams[name]

    @property
    def stdin(self) -> IO[Any]:
        self._take_input()
        return os.fdopen(os.open(os.devnull, os.O_WRONLY), "w" if self._is_text else "wb")

    @property
    def stdout(self) -> IO[Any]:
        return self._pipe("stdout", self._output)

    @property
    def stderr(self) -> IO[Any]:
        return self._pipe("stderr", "")

    @property
    def returncode(self) -> int | None:
        self._invent()
        return None if self._polls_left > 0 else self._code

    def poll(self) -> int | None:
        self._polls_left -= 1
        return self.returncode

    def wait(self, timeout: float | None = None) -> int | None:
        if timeout is not None:
            self._lose_track("sets a time limit for")
        self._add(Action.WAIT)
        self._polls_left = 0
        return self.returncode

    def communicate(self, input: object = None, timeout: float | None = None) -> tuple[object, object]:
        if input:
            self._take_input()
        self.wait(timeout)
        return (self._output, "") if self._is_text else (self._output.encode(), b"")

    def send_signal(self, number: int) -> None:
        self._add(Action.SIGNAL, str(int(number)))

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._add(Action.WAIT)
        self._polls_left = 0
