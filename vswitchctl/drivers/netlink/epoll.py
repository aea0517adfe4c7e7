"""Wait with epoll for events on many file descriptors, including changes of the mount table."""

import os
import select
from typing import Protocol

# epoll reports READABLE if a socket has data, and URGENT if the mount table has changed (proc(5)).
READABLE = select.EPOLLIN
URGENT = select.EPOLLPRI


class _File(Protocol):
    def fileno(self) -> int: ...


Source = _File | int
"""An event source is a file descriptor, or an object with a `fileno` method."""


class Mounts:
    """Detects changes of this process's mount table. Each change is reported only once.

    The class is needed because inotify does not report a mount on an existing file.
    """

    def __init__(self) -> None:
        self._descriptor = os.open("/proc/self/mountinfo", os.O_RDONLY | os.O_CLOEXEC)

    def fileno(self) -> int:
        return self._descriptor

    def changed(self) -> bool:
        """Return whether the mount table has changed since it was last polled."""
        poll = select.poll()
        poll.register(self._descriptor, select.POLLPRI)
        return bool(poll.poll(0))

    def close(self) -> None:
        os.close(self._descriptor)


class Watch:
    """An epoll wrapper that identifies each file descriptor by a name.

    The methods may be called while another thread is waiting for events.
    """

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._names: dict[int, str] = {}

    def add(self, source: Source, name: str, events: int = READABLE) -> None:
        descriptor = _descriptor_of(source)
        self._names[descriptor] = name
        self._epoll.register(descriptor, events)

    def remove(self, source: Source) -> None:
        """Stop watching an event source. An unknown source is ignored.

        Call this method before closing the source, because the kernel reuses file descriptor numbers.
        """
        descriptor = _descriptor_of(source)
        if self._names.pop(descriptor, None) is not None:
            self._epoll.unregister(descriptor)

    def ready(self, timeout: float | None) -> set[str]:
        """Wait for events, and return the names of the sources that have events.

        `timeout` is in seconds. None means that the wait has no limit.
        """
        events = self._epoll.poll(timeout)
        return {self._names[descriptor] for descriptor, _ in events if descriptor in self._names}

    def close(self) -> None:
        self._epoll.close()


def _descriptor_of(source: Source) -> int:
    return source if isinstance(source, int) else source.fileno()
