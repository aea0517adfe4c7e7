"""Run code in a named network namespace. A socket stays in the namespace in which it was opened."""

import errno
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

from vswitchctl.errors import UserError

NETNS_DIR = Path("/run/netns")
"""The directory that contains the named network namespaces (see ip-netns(8))."""


_PATHS = ContextVar[Mapping[str, Path] | None]("the namespaces that replace the named ones", default=None)


@contextmanager
def naming_namespaces(paths: Mapping[str, Path]) -> Iterator[None]:
    """Give names to namespaces such as /proc/PID/ns/net, for the calling thread and the `with` block."""
    token = _PATHS.set(paths)
    try:
        yield
    finally:
        _PATHS.reset(token)


def is_unnamed(name: str) -> bool:
    """Check whether only `naming_namespaces` has given this name, so that no command knows it."""
    return name in (_PATHS.get() or {})


def open_namespace(name: str) -> int:
    """Return a new descriptor of a named network namespace. Raises OSError."""
    paths = _PATHS.get() or {}
    return os.open(paths.get(name, NETNS_DIR / name), os.O_RDONLY | os.O_CLOEXEC)


def run_in_thread[Result](action: Callable[[], Result]) -> Result:
    """Call the action in a new thread, and return its result or raise its error.

    The thread starts in the caller's network namespace. The action may enter another namespace, because the
    thread is never reused.
    """
    outcome = Future[Result]()

    def run() -> None:
        try:
            outcome.set_result(action())
        except BaseException as error:  # noqa: BLE001 - The calling thread raises the error again.
            outcome.set_exception(error)

    thread = threading.Thread(target=run, name="namespaces")
    thread.start()
    thread.join()
    return outcome.result()


def run_in_namespace[Result](namespace: str, action: Callable[[], Result]) -> Result:
    """Call the action in a new thread that has entered a named network namespace. Raises OSError."""
    descriptor = open_namespace(namespace)

    def run() -> Result:
        os.setns(descriptor, os.CLONE_NEWNET)
        return action()

    try:
        return run_in_thread(run)
    finally:
        os.close(descriptor)


def enter(namespace: str) -> None:
    """Move this thread into a named network namespace.

    Raises UserError if the namespace does not exist, or if the caller is not root.
    """
    try:
        handle = open_namespace(namespace)
    except FileNotFoundError:
        raise UserError(
            f"the namespace '{namespace}' is not on this host",
            "check the state of the topology that declares the namespace: vswitchctl show topologies",
        ) from None
    try:
        os.setns(handle, os.CLONE_NEWNET)
    except OSError as error:
        if error.errno == errno.EPERM:
            raise UserError(
                f"only root may enter the namespace '{namespace}'", "run the command with sudo"
            ) from None
        raise OSError(error.errno, os.strerror(error.errno or 0), namespace) from None
    finally:
        os.close(handle)


def runs_in(pid: int, namespace: str) -> bool:
    """Check whether a process runs in the named network namespace.

    The usual way is to read /proc/PID/ns/net. For another user's process, that requires CAP_SYS_PTRACE
    (namespaces(7)), which the daemon lacks.

    The check uses the world-readable file /proc/PID/net/dev instead. That file has a different inode number
    in each existing namespace (proc_register in fs/proc/generic.c).
    """
    return run_in_thread(lambda: _enter_and_compare(pid, namespace))


def find_processes(namespaces: Iterable[str]) -> dict[str, dict[int, str]]:
    """Return the names of the processes in each of these namespaces, by PID. See `runs_in` for the method."""
    by_inode = {}
    for name in namespaces:
        with suppress(OSError):  # The namespace no longer exists.
            by_inode[run_in_namespace(name, Path("/proc/thread-self/net/dev").stat).st_ino] = name
    processes: dict[str, dict[int, str]] = {}
    if not by_inode:
        return processes
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended.
            inode = (process / "net/dev").stat().st_ino
            if inode in by_inode:
                command = (process / "comm").read_text(errors="replace").strip()
                processes.setdefault(by_inode[inode], {})[int(process.name)] = command
    return processes


def _enter_and_compare(pid: int, namespace: str) -> bool:
    try:
        enter(namespace)
        return Path("/proc/thread-self/net/dev").samefile(f"/proc/{pid}/net/dev")
    except UserError, FileNotFoundError, ProcessLookupError:  # The namespace or process no longer exists.
        return False
    except OSError as error:
        # EINVAL means that the file in /run/netns is not a mounted network namespace.
        if error.errno == errno.EINVAL:
            return False
        raise
