"""Find out whether a package update has replaced the program or a library of a running process.

/proc/PID/maps would show this, but the daemon lacks CAP_SYS_PTRACE and may not read that file (proc(5)).
The files are therefore recorded next to the pidfile when a process is started.
"""

import os
import re
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from vswitchctl.drivers.saved_model import PlainSavedModel
from vswitchctl.runtime.memo import function_cache
from vswitchctl.runtime.time_scale import scaled

QUERY_TIMEOUT: Final = scaled(30.0)


@dataclass(frozen=True, slots=True)
class ProgramRecord:
    """The files from which the process with this pidfile was started."""

    pidfile: Path

    @property
    def file(self) -> Path:
        return self.pidfile.with_suffix(".program")

    @property
    def _stamps(self) -> PlainSavedModel[dict[str, str]]:
        return PlainSavedModel(self.file, dict, "an update of the program may go unnoticed")

    def write(self, program: str) -> None:
        """Record the program and its libraries. Call this just before the start. Raises OSError."""
        self._stamps.store(program_stamps(program))

    def find_replaced_file(self, program: str) -> str:
        """Return a file that was replaced after the start of the process, or '' if there is none.

        Without a record, the files of `program` are compared with the time of the pidfile. A wrong clock can
        falsify that comparison, but only until the process is restarted.
        """
        recorded = self._stamps.read()
        if recorded is not None:
            return next((path for path, stamp in recorded.items() if file_stamp(path) != stamp), "")
        with suppress(OSError):
            started = self.pidfile.stat().st_mtime_ns
            return next((path for path in _files(program) if Path(path).stat().st_ctime_ns > started), "")
        return ""


def program_stamps(program: str) -> dict[str, str]:
    """Return a value that changes when the program or one of its libraries is replaced."""
    return {path: file_stamp(path) for path in _files(program)}


def program_output(program: str, *options: str, **environment: str) -> str | None:
    """Return what a program prints for an option such as --version, or None if the program fails."""
    try:
        return subprocess.check_output(
            [program, *options],
            stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env=os.environ | environment,
            text=True,
            errors="replace",
            timeout=QUERY_TIMEOUT,
        )
    except OSError, subprocess.SubprocessError:
        return None


def _files(program: str) -> tuple[str, ...]:
    return program, *_libraries(program, file_stamp(program))


@function_cache(maxsize=8)
def _libraries(program: str, _version: str) -> tuple[str, ...]:
    """Ask the dynamic linker for the libraries of a program, as ldd does (ld.so(8)).

    `_version` is only part of the cache key, so that a replaced program is examined again.
    """
    listing = program_output(program, "--version", LD_TRACE_LOADED_OBJECTS="1")
    return tuple(re.findall(r"=> (/\S+)", listing or ""))


def file_stamp(path: str) -> str:
    """Return a text that changes when a file is replaced or deleted."""
    try:
        status = Path(path).stat()
    except OSError:
        return ""
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns}"
