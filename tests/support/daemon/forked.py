"""`vswitchctl ARGUMENTS` in a process of its own, forked from one that has imported everything.

Most of a command's time is Python's start and imports. It has its own arguments, environment, directory and
streams, as any other process; what is about the start itself uses `subprocess`.
"""

from __future__ import annotations

import functools
import multiprocessing
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from multiprocessing import forkserver, reduction
from multiprocessing.context import ForkServerContext, ForkServerProcess
from pathlib import Path
from typing import IO, Any

from vswitchctl.cli.commands import FILES
from vswitchctl.drivers.syscalls import HOST_NAMESPACES, setns

IMPORTED = [
    *(f"vswitchctl.cli.{file}" for file in dict.fromkeys(FILES.values())),
    *(
        "vswitchctl.cli.main",
        "vswitchctl.api_client.client",
        "vswitchctl.settings",
        "vswitchctl.features.acl.flow_budget",
    ),
    *("vswitchctl.topology", "anyio", "httpcore", "rich.table", "rich.text", "typer._click.decorators"),
]
"""Modules. Who starts daemons adds theirs before the first command."""


class Stream:
    """A descriptor that the new process gets, too. It is sent as multiprocessing sends its own."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor

    def __reduce__(self) -> tuple[Callable[[Any], Stream], tuple[Any]]:
        return _received, (reduction.DupFd(self.descriptor),)


def _received(sent: Any) -> Stream:
    return Stream(sent.detach())


@functools.cache
def _context() -> ForkServerContext:
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(IMPORTED)
    return context


def import_beside() -> None:
    """Begin with the imports now, in another process, while this one is busy with its own."""
    _context()
    forkserver.ensure_running()


def start(
    arguments: Sequence[str],
    streams: tuple[int, int, int],
    env: Mapping[str, str],
    directory: Path,
    place: int | Path | None = None,
) -> ForkServerProcess:
    """A command under way. streams: descriptors that are its standard input, output and error.

    place: the first process of a lab's machine that it runs in, or the file of a network namespace.
    """
    given = (list(arguments), [Stream(stream) for stream in streams], dict(env), str(directory), place)
    process = _context().Process(target=_command, args=given)
    process.start()
    return process


def run(
    arguments: Sequence[str],
    env: Mapping[str, str],
    directory: Path,
    timeout: float,
    stdin: str = "",
    place: int | Path | None = None,
) -> subprocess.CompletedProcess[str]:
    """A command that has ended, and what it printed. Raises subprocess.TimeoutExpired."""
    with tempfile.TemporaryFile() as read, tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        read.write(stdin.encode())
        read.seek(0)
        streams = (read.fileno(), out.fileno(), err.fileno())
        process = start(arguments, streams, env, directory, place)
        process.join(timeout)
        if process.exitcode is None:
            process.kill()
            process.join()
            raise subprocess.TimeoutExpired(list(arguments), timeout, _text(out), _text(err))
        return subprocess.CompletedProcess(list(arguments), process.exitcode, _text(out), _text(err))


def _text(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode()


def _enter(place: int | Path) -> None:
    """Go on there."""
    if isinstance(place, Path):
        with place.open() as namespace:
            setns(namespace.fileno())
        return
    handle = os.pidfd_open(place)
    setns(handle, HOST_NAMESPACES)
    os.close(handle)
    child = os.fork()  # a process cannot change its own PID namespace: setns(2)
    if child:
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        os._exit(code if code >= 0 else 128 - code)


def _command(
    arguments: list[str],
    streams: list[Stream],
    env: dict[str, str],
    directory: str,
    place: int | Path | None,
) -> None:
    """In the new process: be what a new interpreter would be, and run the command."""
    if place is not None:
        _enter(place)
    for number, stream in enumerate(streams):
        os.dup2(stream.descriptor, number)
        os.close(stream.descriptor)
    sys.stdin, sys.stdout = open(0, closefd=False), open(1, "w", closefd=False)  # noqa: SIM115
    sys.stderr = open(2, "w", closefd=False, buffering=1, errors="backslashreplace")  # noqa: SIM115
    os.environ.clear()
    os.environ.update(env)
    os.chdir(directory)
    sys.argv = ["vswitchctl", *arguments]
    from vswitchctl.cli.main import main

    main()
