"""Let the work that the network waits for come before the requests that only read.

Python runs one thread at a time, and a thread must queue behind all busy ones after each system call. Threads
have no priorities there, so a reader stops by itself at `give_way` while any thread is inside `urgent`.

Readers never wait for each other, and urgent work never waits for a reader that has stopped, as long as no
lock that both need is held at `give_way`. Take such a lock with `holding`, or with `uninterrupted`.
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from math import inf
from time import monotonic
from typing import Final, NamedTuple, Protocol

SMALL_READ_SECONDS: Final = 0.05
"""A request does not stop before it has this age, so a small one never does."""

LINGER_SECONDS: Final = 0.03
"""Urgent work counts for this much longer, because another thread usually continues it."""

MAX_WAIT_SECONDS: Final = 2.0
SHARE_SECONDS: Final = 0.5
"""While urgent work lasts, readers run for this many seconds after each wait of `MAX_WAIT_SECONDS`."""


class UrgentWork:
    """Knows whether urgent work is running, and since when. The class is thread-safe."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._running = 0
        self._began = -inf
        self._ended = -inf

    @contextmanager
    def running(self) -> Iterator[None]:
        with self._changed:
            now = monotonic()
            # A shorter gap is not the readers' share, so it does not restart their wait.
            if not self._running and now >= self._ended + SHARE_SECONDS:
                self._began = now
            self._running += 1
        try:
            yield
        finally:
            with self._changed:
                self._ended = monotonic() + LINGER_SECONDS
                self._running -= 1
                self._changed.notify_all()

    def seconds_to_wait(self, now: float) -> float:
        """Return how long readers must wait unless the urgent work changes, or 0 if they may run."""
        until_end = inf if self._running else self._ended - now
        if until_end <= 0:
            return 0.0
        until_share = MAX_WAIT_SECONDS - (now - self._began) % (MAX_WAIT_SECONDS + SHARE_SECONDS)
        return max(0.0, min(until_end, until_share))

    def wait(self) -> None:
        with self._changed:
            while seconds := self.seconds_to_wait(monotonic()):
                self._changed.wait(seconds)


class _Reader(NamedTuple):
    small_until: float
    server_thread: int


class _Lock(Protocol):
    def acquire(self, *, timeout: float) -> bool: ...

    def release(self) -> None: ...


URGENT_WORK: Final = UrgentWork()
"""There is one instance, because all threads of the process share the interpreter."""

_READER: Final = ContextVar[_Reader | None]("reader", default=None)


def urgent() -> AbstractContextManager[None]:
    """Stop the readers during a `with` block. Only the daemon or an operator may be able to cause that."""
    return URGENT_WORK.running()


def reading() -> AbstractContextManager[object]:
    """Make the current request a reader, also in its worker threads. Call this in the event loop."""
    return _READER.set(_Reader(monotonic() + SMALL_READ_SECONDS, threading.get_ident()))


def is_reading() -> bool:
    return _READER.get() is not None


def uninterrupted() -> AbstractContextManager[object]:
    """Keep a reader from stopping during a `with` block, in which it holds what urgent work may need."""
    return _READER.set(None) if is_reading() else nullcontext()


def must_give_way() -> bool:
    reader = _READER.get()
    if reader is None:
        return False
    now = monotonic()
    return now >= reader.small_until and URGENT_WORK.seconds_to_wait(now) > 0


def give_way() -> None:
    """Wait for urgent work if the caller is a reader's worker thread. The event loop must never wait."""
    reader = _READER.get()
    if reader is not None and must_give_way() and threading.get_ident() != reader.server_thread:
        URGENT_WORK.wait()


def giving_way[Item](items: Iterable[Item]) -> Iterator[Item]:
    for item in items:
        give_way()
        yield item


@contextmanager
def holding(lock: _Lock, timeout: float) -> Iterator[bool]:
    """Hold a lock that urgent work needs too, and yield whether that succeeded within the timeout."""
    is_held = lock.acquire(timeout=timeout)
    if is_held and must_give_way():  # The urgent work may be queuing behind this reader.
        lock.release()
        give_way()
        is_held = lock.acquire(timeout=timeout)
    try:
        with uninterrupted():
            yield is_held
    finally:
        if is_held:
            lock.release()
