"""Run libvirt calls in a thread pool, and return partial results if some calls take too long."""

import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future, wait
from dataclasses import dataclass
from typing import Final

from vswitchctl.runtime.time_scale import scaled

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


@dataclass(frozen=True, slots=True)
class _Job[T]:
    """One read. `is_known_slow` is true if the previous read of the same key was slow."""

    key: str
    future: Future[T]
    is_known_slow: bool


class ReaderPool[T]:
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
        self._waiting = deque[_Job[T]]()
        self._waiting_slow = deque[_Job[T]]()
        self._slow_keys = set[str]()
        self._running_slow_jobs = 0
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
        # A read that is already under way may return outdated data, so it is repeated when it ends.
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
            job = _Job(key, future, is_known_slow=key in self._slow_keys)
            queue = self._waiting_slow if job.is_known_slow else self._waiting
            queue.append(job)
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
            started_at = time.monotonic()
            try:
                result = self._call(job.key)
            except Exception as error:  # noqa: BLE001 - `read` raises the error in the calling thread.
                self._record_reply(job, started_at)
                job.future.set_exception(error)
            else:
                self._record_reply(job, started_at)
                job.future.set_result(result)
            self._on_answer()

    def _record_reply(self, job: _Job[T], started_at: float) -> None:
        """Record whether libvirt was slow to reply about a domain.

        The record decides whether the domain's next query goes to the normal queue or the slow queue. Call
        this method before delivering the reply, because the next query may follow immediately.
        """
        with self._changed:
            if job.is_known_slow:
                self._running_slow_jobs -= 1
            self._answered_at = time.monotonic()
            if time.monotonic() - started_at > ANSWER_TIMEOUT:
                self._slow_keys.add(job.key)
            else:
                self._slow_keys.discard(job.key)
            self._changed.notify()

    def _next(self) -> _Job[T] | None:
        """Wait for the next job. Return None if the thread pool is closing."""
        with self._changed:
            while not self._closing:
                if self._waiting:
                    return self._waiting.popleft()
                if self._waiting_slow and self._running_slow_jobs < MAX_SLOW_READERS:
                    self._running_slow_jobs += 1
                    return self._waiting_slow.popleft()
                self._changed.wait()
        return None

    def close(self) -> None:
        """Make each thread of the pool exit after its current call."""
        with self._changed:
            self._closing = True
            self._changed.notify_all()
