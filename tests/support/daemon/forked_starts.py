"""Lets a forked `vswitchctl up` or `lab up` fork its daemons too, which saves each of them the imports.

Before the command does anything, it forks a *starter*. The starter forks the daemons, their supervisors and
the commands on a lab's hosts, so these inherit neither the threads nor the state of the command.
"""

import ctypes
import gc
import json
import os
import runpy
import secrets
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from tests.support.daemon import forked
from tests.support.daemon.service_limits import SITE_DIRECTORY
from vswitchctl.api.app import ROUTES
from vswitchctl.daemon.readiness import READY_FD
from vswitchctl.drivers.processes import supervisor_process
from vswitchctl.drivers.processes.pidfile import wait_exit
from vswitchctl.feature import Hooks, load_hooks
from vswitchctl.lab.machine import Machine
from vswitchctl.vms.recovery import address_probes

DAEMON = [sys.executable, "-Pm", "vswitchctl.cli.main", "run"]
SUPERVISOR = [sys.executable, "-Pm", supervisor_process.PROGRAM]

SECRETS = ((address_probes, "_SECRET"),)
"""The random bytes that modules draw when they are imported. Each forked daemon draws its own."""

_confine = runpy.run_path(str(SITE_DIRECTORY / "sitecustomize.py"))["confine"]
_Popen = subprocess.Popen
_run_on_host = Machine.run


class Request(NamedTuple):
    """A process that the starter is to fork. `host` is the directory of a lab's host, for a command there."""

    argv: list[str]
    env: dict[str, str]
    host: str = ""


class ForkedProcess(NamedTuple):
    """The part of `subprocess.Popen` that the product uses for a daemon."""

    pid: int

    def wait(self, timeout: float) -> None:
        assert wait_exit(self.pid, timeout)


def install(*, forks_restarts: bool) -> None:
    """Fork the starter, and make the command in this process use it."""
    starter, requests = socket.socketpair(type=socket.SOCK_SEQPACKET)
    if os.fork() == 0:
        starter.close()
        _serve(requests)
    requests.close()

    class Popen(_Popen):
        def __new__(cls, args: Any, *_: Any, **options: Any) -> Any:
            if args not in (DAEMON, SUPERVISOR) or not _can_fork(options["env"]):
                return super().__new__(cls)
            log = options["stdout"].fileno()
            is_restart = args == DAEMON and os.fstat(log).st_size > 0
            if is_restart and not forks_restarts:
                return super().__new__(cls)
            answer = _ask(starter, Request(args, options["env"]), log, *options.get("pass_fds", ()))
            return ForkedProcess(answer())

    def run_on_host(
        machine: Machine, arguments: Sequence[str], env: Mapping[str, str], report: Callable[[str], None]
    ) -> int:
        if arguments[0] != "vswitchctl" or not forked.has_same_imports(env):
            return _run_on_host(machine, arguments, env, report)
        reader, writer = os.pipe()
        answer = _ask(starter, Request(list(arguments), dict(env), str(machine.directory)), writer)
        os.close(writer)
        with os.fdopen(reader) as lines:
            for line in lines:
                report(line.strip())
        return answer()

    subprocess.Popen = Popen
    Machine.run = run_on_host


def _ask(starter: socket.socket, request: Request, *descriptors: int) -> Callable[[], int]:
    """Send a request, and return a function that waits for the daemon's PID or the command's exit code."""
    reader, writer = os.pipe()
    socket.send_fds(starter, [json.dumps(request).encode()], [writer, *descriptors])
    os.close(writer)

    def answer() -> int:
        with os.fdopen(reader) as file:
            return int(file.read())

    return answer


def _serve(requests: socket.socket) -> NoReturn:
    """Fork a process for each request, until the command has ended."""
    os.closerange(3, requests.fileno())
    os.closerange(requests.fileno() + 1, 1024)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # Linux then leaves no zombies: wait(2).
    while True:
        message, descriptors, *_ = socket.recv_fds(requests, 2 * forked.ENVIRONMENT_BYTES, 3)
        if not message:
            os._exit(0)
        if os.fork() == 0:
            requests.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            request = Request(*json.loads(message))
            become = _become_command if request.host else _become_daemon
            sys.exit(become(request, *descriptors))
        for descriptor in descriptors:
            os.close(descriptor)


def _answer(descriptor: int, number: int) -> None:
    os.write(descriptor, b"%d" % number)
    os.close(descriptor)


def _write_to(output: int) -> None:
    forked.use_streams([os.open(os.devnull, os.O_RDONLY), os.dup(output), output])


def _become_command(request: Request, answer: int, output: int) -> None:
    """Run a command on a lab's host, as `vswitchctl.lab.run_in_host` does."""
    _write_to(output)
    directory = Path.cwd()
    Machine(Path(request.host)).enter()
    with suppress(OSError):
        os.chdir(directory)
    if child := os.fork():  # A process cannot change its own PID namespace: setns(2).
        _answer(answer, forked.exit_code(child))
        os._exit(0)
    os.close(answer)
    os.environ.clear()
    os.environ.update(request.env)
    install(forks_restarts=True)  # A host restarts its new daemon when it joins the cluster.
    forked.run_command(request.argv[1:])


def _become_daemon(request: Request, answer: int, log: int, ready: int | None = None) -> None:
    os.setsid()
    _write_to(log)
    env = request.env if ready is None else {**request.env, READY_FD: str(ready)}
    os.environ.clear()  # The C library still points into the memory that is overwritten next.
    for area, words in zip(_areas_in_proc(), (request.argv, _assignments(env)), strict=True):
        ctypes.memmove(area.start, _joined(words).ljust(len(area), b"\0"), len(area))
    os.environ.update(env)
    _answer(answer, os.getpid())
    if request.argv == SUPERVISOR:
        supervisor_process.main()
        return
    for module, name in SECRETS:
        setattr(module, name, secrets.token_bytes(len(getattr(module, name))))
    _confine(env["TEST_SERVICE_LIMITS"])
    forked.run_command(["run"])


def _can_fork(env: Mapping[str, str]) -> bool:
    """Check that a forked daemon would have the same code as a new one, and would look the same in /proc."""
    _, room = _areas_in_proc()
    return forked.has_same_imports(env) and len(_joined(_assignments(env))) + 100 < len(room)


def _areas_in_proc() -> tuple[range, range]:
    """Return the memory that /proc shows as `cmdline` and `environ`: fields 48 to 51 in proc_pid_stat(5)."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    bounds = [int(field) for field in fields[45:49]]
    return range(*bounds[:2]), range(*bounds[2:])


def _assignments(env: Mapping[str, str]) -> list[str]:
    return [f"{name}={value}" for name, value in env.items()]


def _joined(words: Sequence[str]) -> bytes:
    return os.fsencode("\0".join(words))


def _import_daemon() -> None:
    for name in ("switch", "main", "serving", "launch"):
        import_module(f"vswitchctl.daemon.{name}")
    for hooks_class in Hooks.__subclasses__():
        load_hooks(hooks_class)
    for route in ROUTES:
        route.build()
    gc.freeze()  # Otherwise the garbage collector of each process would copy all shared pages.


_import_daemon()
