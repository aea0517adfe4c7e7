"""Threads, timeouts and events that behave as in eventlet 0.41, for which Ryu's apps were written."""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Self

import gevent
import gevent.event
import gevent.pool


def kill(thread: Any, *exception: Any) -> None:
    """Raise an exception in a thread at once, by default GreenletExit.

    gevent's own `kill` first lets the thread run on, and waits forever if the thread catches the exception.
    """
    current = gevent.getcurrent()
    hub = gevent.get_hub()
    if thread.dead:
        return
    if not _has_begun(thread):
        gevent.kill(thread)
    elif current in (thread, hub):
        thread.throw(*exception)
    else:
        way_back = hub.loop.run_callback(current.switch)
        try:
            thread.throw(*exception)
        finally:
            way_back.stop()


def _has_begun(thread: Any) -> bool:
    return thread is gevent.getcurrent() or thread.gr_frame is not None


class GreenThread(gevent.Greenlet):  # type: ignore[misc]
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._linked_calls: list[object] = []

    def wait(self) -> Any:
        """Wait for the thread's end, and return its result or raise its exception."""
        result = self.get()
        if isinstance(result, gevent.GreenletExit):
            raise result
        return result

    def kill(self, *exception: Any, **_options_of_gevent: Any) -> None:
        if _has_begun(self):
            kill(self, *exception)
        else:
            super().kill(block=False)

    def cancel(self) -> None:
        """Keep the thread from starting. If it has started, it runs on."""
        if not _has_begun(self):
            self.kill()

    def link(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> None:
        """Call a function with the thread and the arguments, once the thread has ended."""

        def call_if_linked(_thread: GreenThread) -> None:
            if self.unlink(function, *args, **kwargs):
                function(self, *args, **kwargs)

        self._linked_calls.append((function, args, kwargs))
        super().link(call_if_linked)

    def unlink(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> bool:
        """Undo `link`, and return whether there was such a link."""
        super().unlink(function)  # gevent removes its own links with this method too.
        call = (function, args, kwargs)
        if call not in self._linked_calls:
            return False
        self._linked_calls.remove(call)
        return True


def spawn(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> GreenThread:
    # The keywords of the function could clash with the class's keywords.
    thread = GreenThread(lambda: function(*args, **kwargs))
    thread.start()
    return thread


def spawn_after(seconds: float, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> GreenThread:
    thread = GreenThread(lambda: function(*args, **kwargs))
    gevent.get_hub().loop.update_now()  # The delay would count from the last time that the process was idle.
    thread.start_later(max(seconds, 0))
    return thread


class Timeout(gevent.Timeout):  # type: ignore[misc]
    """A timeout that starts when it is created."""

    def __init__(self, seconds: float | None = None, exception: Any = None) -> None:
        super().__init__(None, None if exception is True else exception)
        self.seconds = seconds
        self.start()

    def start(self) -> Self:
        """Start with a new timer, because gevent's keeps its first duration and ends with a `with` block."""
        if self.seconds is not None and not self.pending:
            self.close()
            self.timer = gevent.get_hub().loop.timer(max(self.seconds, 0), priority=-1)
        super().start()
        return self


def with_timeout(seconds: float, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Call a function. If it takes too long, return the keyword `timeout_value`, or else raise Timeout."""
    exception = False if "timeout_value" in kwargs else None
    fallback = kwargs.pop("timeout_value", None)
    with Timeout(seconds, exception):
        return function(*args, **kwargs)
    return fallback


class Event:
    """An event that gives a value to the threads that wait for it, and keeps that value until a reset."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._result = gevent.event.AsyncResult()

    def ready(self) -> bool:
        return bool(self._result.ready())

    def send(self, result: Any = None, exc: BaseException | None = None) -> None:
        if exc is None:
            self._result.set(result)
        else:
            self._result.set_exception(exc)

    def send_exception(self, exception: BaseException) -> None:
        self.send(exc=exception)

    def wait(self, timeout: float | None = None) -> Any:
        result = self._result  # The sender may reset the event before this thread wakes up.
        result.wait(timeout)
        return result.get() if result.ready() else None


class GreenPool(gevent.pool.Pool):  # type: ignore[misc]
    def __init__(self, size: int = 1000) -> None:
        super().__init__(size, GreenThread)

    def __bool__(self) -> bool:
        return True  # An idle pool of gevent is false.

    def spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        if self.full() and gevent.getcurrent() in self:
            # The caller might wait forever for its own place, so it lends that place to the new thread.
            thread = GreenThread(lambda: function(*args, **kwargs))
            self.greenlets.add(thread)
            thread.rawlink(self.greenlets.discard)
            thread.start()
            thread.join()
            return thread
        return super().spawn(lambda: function(*args, **kwargs))

    def starmap(self, function: Callable[..., Any], iterable: Iterable[Any]) -> Any:
        return self.imap(lambda args: function(*args), iterable)

    spawn_n = spawn
    waitall = gevent.pool.Pool.join
    running = gevent.pool.Pool.__len__
    free = gevent.pool.Pool.free_count


class GreenPile:
    """Runs functions in a pool, and yields their results in the order of the calls."""

    def __init__(self, size_or_pool: int | GreenPool = 1000) -> None:
        self.pool = size_or_pool if isinstance(size_or_pool, GreenPool) else GreenPool(size_or_pool)
        self._threads: deque[GreenThread] = deque()

    def spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> None:
        self._threads.append(self.pool.spawn(function, *args, **kwargs))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        if not self._threads:
            raise StopIteration
        return self._threads.popleft().wait()
