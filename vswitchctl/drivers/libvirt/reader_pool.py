"""Run libvirt calls in a thread pool, and return partial results if some calls take too long."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future, wait
from typing import Final, Generic, TypeVar

from vswitchctl.runtime.time_scale import scaled

T = TypeVar("T")

MAX_READERS: Final = 4
"""The maximum number of concurrent libvirt calls in the pool.

libvirtd accepts five concurrent calls from a client (max_client_requests), and the pool leaves room for one
other call.
"""

ANSWER_TIMEOUT: Final = scaled(1.0)
"""The number of seconds that `ReaderPool.read` waits for each reply from libvirt.

After a timeout, `read` returns partial results, and a later call returns the rest. A domain is marked as slow
if reading it takes longer than this timeout.
"""

MAX_SLOW_READERS: Final = MAX_READERS - 1
"""The maximum number of threads that may read slow domains at the same time.

The limit keeps one thread free for responsive domains, even if several QEMU processes hang.
"""


class ReaderPool(Generic[T]):
    """A thread pool that reads libvirt objects, such as domains, in parallel.

    Only the method `close` is thread-safe. The workers are daemon threads, so they cannot keep the process
    from exiting.
    """

    def __init__(self, name: str, call: Callable[[str], T], on_answer: Callable[[], None]) -> None:
        """Start the worker threads.

        A worker runs `call` to read one libvirt object, and then runs `on_answer` to announce the result.
        """
        self._call = call
        self._on_answer = on_answer
        self._changed = threading.Condition()
        self._waiting = deque[tuple[str, Future[T]]]()
        self._waiting_slow = deque[tuple[str, Future[T]]]()
        self._slow = set[str]()
        self._slow_calls = 0
        self._answered_at = 0.0
        self._closing = False
        self._under_way: dict[str, Future[T]] = {}
        self._must_read_again: set[str] = set()
        for number in range(MAX_READERS):
            threading.Thread(target=self._run, name=f"{name} {number}", daemon=True).start()

    def read(self, keys: Collection[str]) -> tuple[Mapping[str, T], frozenset[str]]:
        """Read libvirt objects in parallel. Each key, such as a domain UUID, identifies one object.

        Return the results so far, and the keys for which libvirt has not replied yet. A later call returns
        the missing results. Exceptions from worker threads are raised in the caller's thread.
        """
        started_at = time.monotonic()
        self._must_read_again.update(key for key in keys if key in self._under_way)
        pending = {self._begin(key) for key in keys if key not in self._under_way}
        while pending:
            # Each reply extends the deadline. Waking up for every reply would be slow with many calls.
            timeout = max(started_at, self._answered_at) + ANSWER_TIMEOUT - time.monotonic()
            if timeout <= 0:
                break
            _, pending = wait(pending, timeout)
        return self._collect_results()

    def _begin(self, key: str) -> Future[T]:
        self._under_way[key] = future = Future[T]()
        with self._changed:
            queue = self._waiting_slow if key in self._slow else self._waiting
            queue.append((key, future))
            self._changed.notify()
        return future

    def _collect_results(self) -> tuple[Mapping[str, T], frozenset[str]]:
        ended = {key: future for key, future in self._under_way.items() if future.done()}
        for key in ended:
            del self._under_way[key]
            if key in self._must_read_again:
                self._must_read_again.discard(key)
                self._begin(key)
        return {key: future.result() for key, future in ended.items()}, frozenset(self._under_way)

    def _run(self) -> None:
        while (job := self._next()) is not None:
            (key, future), slow = job
            started_at = time.monotonic()
            try:
                result = self._call(key)
            except Exception as error:  # noqa: BLE001 - `read` raises the error in the calling thread.
                self._record_reply(key, slow, started_at)
                future.set_exception(error)
            else:
                self._record_reply(key, slow, started_at)
                future.set_result(result)
            self._on_answer()

    def _record_reply(self, key: str, slow: bool, started_at: float) -> None:
        """Record whether libvirt was slow to reply about a domain.

        The record decides whether the domain's next query goes to the normal queue or the slow queue. Call
        this method before delivering the reply, because the next query may follow immediately.
        """
        with self._changed:
            if slow:
                self._slow_calls -= 1
            self._answered_at = time.monotonic()
            if time.monotonic() - started_at > ANSWER_TIMEOUT:
                self._slow.add(key)
            else:
                self._slow.discard(key)
            self._changed.notify()

    def _next(self) -> tuple[tuple[str, Future[T]], bool] | None:
        """Wait for the next job. Return the job and whether it came from the queue for slow domains.

        Return None if the thread pool is closing.
        """
        with self._changed:
            while not self._closing:
                if self._waiting:
                    return self._waiting.popleft(), False
                if self._waiting_slow and self._slow_calls < MAX_SLOW_READERS:
                    self._slow_calls += 1
                    return self._waiting_slow.popleft(), True
                self._changed.wait()
        return None

    def close(self) -> None:
        """Make each thread of the pool exit after its current call."""
        with self._changed:
            self._closing = True
            self._changed.notify_all()
