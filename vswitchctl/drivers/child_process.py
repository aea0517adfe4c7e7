"""Start and end the processes of the Python client. As a program, the module ends those with a mark."""

import io
import os
import secrets
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Event, Thread
from typing import Any, Self

from vswitchctl.runtime.time_scale import scaled


class Children(ExitStack):
    """Ends its processes with the block. A variable in the environment marks those that detach themselves."""

    def __init__(self, launcher: Sequence[str] = ()) -> None:
        """Put the words of `launcher` before each command."""
        super().__init__()
        self._launcher = launcher
        self._mark = ""

    def start(
        self, module: list[str], env: Mapping[str, str] = os.environ, **options: Any
    ) -> subprocess.Popen[str]:
        """Run a Python module with its arguments, and pass the options to Popen."""
        if not self._mark:
            self._mark = f"STARTED_BY_{secrets.token_hex(8)}"
            # A separate process also cleans up if a signal kills the caller, which closes the pipe.
            command = [sys.executable, "-P", "-m", __name__, self._mark]
            cleaner = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)
            self.callback(cleaner.communicate, b"\n")
        options = {"stdin": subprocess.DEVNULL, "text": True, "env": {**env, self._mark: "1"}, **options}
        command = [*self._launcher, sys.executable, "-P", "-m", *module]
        process = subprocess.Popen(command, start_new_session=True, **options)
        self.enter_context(process)
        self.callback(end_group, process)
        return process


class Output:
    """Collects what processes write to `descriptor` during a `with` block.

    It uses a pipe, because `> /dev/stdout` would truncate a file. A job in the background keeps the pipe
    open, so a mark ends the text. Later output is read and discarded, so that the job can continue.
    """

    def __init__(self) -> None:
        self._reading_end, self.descriptor = os.pipe()
        self._mark = f"{secrets.token_hex(16)}\n"
        self._lines: list[str] = []
        self._complete = Event()

    def __enter__(self) -> Self:
        Thread(target=self._read, name="command-output", daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        os.set_blocking(self.descriptor, True)  # The processes share this flag, and may have changed it.
        os.write(self.descriptor, self._mark.encode())  # A write of up to PIPE_BUF bytes is atomic.
        os.close(self.descriptor)
        self._complete.wait()

    @property
    def text(self) -> str:
        return "".join(self._lines).removesuffix(self._mark)

    def _read(self) -> None:
        with os.fdopen(self._reading_end, errors="replace") as pipe:
            for line in pipe:
                self._lines.append(line)
                if line.endswith(self._mark):
                    break
            self._complete.set()
            while pipe.read(io.DEFAULT_BUFFER_SIZE):
                pass


def _kill_marked(mark: str) -> None:
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended, or belongs to another user.
            if f"{mark}=1".encode() in (process / "environ").read_bytes().split(b"\0"):
                os.kill(int(process.name), signal.SIGKILL)


def end_group(process: subprocess.Popen[str]) -> None:
    for number in (signal.SIGTERM, signal.SIGKILL):
        if process.poll() is None:
            os.killpg(process.pid, number)
            with suppress(subprocess.TimeoutExpired):
                process.wait(scaled(5.0))


if __name__ == "__main__":
    sys.stdin.readline()
    _kill_marked(sys.argv[1])
