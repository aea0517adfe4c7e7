"""Keeps an ordinary script from changing the computer. It is not a sandbox, and can be evaded."""

from __future__ import annotations

import builtins
import io
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from vswitchctl.topology.formats.mininet_import.processes import FinishedProcess, command_text
from vswitchctl.topology.formats.mininet_import.recorder import Recorder
from vswitchctl.topology.formats.mininet_import.recording import Recording

_PROCESS_EVENTS: Final = frozenset({"os.exec", "os.fork", "os.forkpty", "os.posix_spawn"})
"""The other ways to start a process, from Python's table of audit events."""


def record_programs(recorder: Recorder) -> None:
    """Replace the functions that start programs, before anything imports them by name."""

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

    vars(subprocess).update(Popen=Popen)
    vars(os).update(system=lambda command: Popen(command).returncode)
    vars(os).update(getuid=lambda: 0, geteuid=lambda: 0)  # Mininet and many scripts insist on root.
    sys.addaudithook(audit)


def keep_earlier_files(recording: Recording) -> None:
    """Keep an experiment from replacing its earlier results with empty ones."""
    start = time.time()
    real_open = open

    def is_kept(file: Any) -> bool:
        if isinstance(file, int):
            return False
        path = Path(os.fsdecode(file))
        files = filter(Path.is_file, (path, *path.rglob("*")))
        is_earlier = any(found.stat().st_mtime < start for found in files)
        if is_earlier:
            recording.omit(f"a change to {path}")
        return is_earlier

    def open_file(file: Any, mode: str = "r", *arguments: Any, **options: Any) -> Any:
        writes = "w" in mode or "a" in mode
        return real_open(os.devnull if writes and is_kept(file) else file, mode, *arguments, **options)

    def sparing(delete: Callable[..., None]) -> Callable[..., None]:
        def delete_if_new(path: Any, *arguments: Any, **options: Any) -> None:
            if not is_kept(path):
                delete(path, *arguments, **options)

        return delete_if_new

    vars(builtins).update(open=open_file)
    vars(io).update(open=open_file)
    vars(os).update(remove=sparing(os.remove), unlink=sparing(os.unlink))
    vars(shutil).update(rmtree=sparing(shutil.rmtree))
