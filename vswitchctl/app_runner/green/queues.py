"""The queues of eventlet. Unlike gevent's, they can be copied, take attributes, and may have no room."""

from copy import deepcopy
from typing import Any

import gevent.queue


class _AsInEventlet:
    def __new__(cls, maxsize: int | None = None, *_args: Any, **_kwargs: Any) -> Any:
        if maxsize == 0 and cls in (Queue, LifoQueue, PriorityQueue):
            return gevent.queue.Channel()  # A sender waits for a receiver. For gevent, 0 means no limit.
        return super().__new__(cls)

    def __deepcopy__(self: Any, memo: dict[int, Any]) -> Any:
        twin = memo[id(self)] = type(self)(self.maxsize)
        for item in self.queue:
            twin.put(deepcopy(item, memo))
        vars(twin).update(deepcopy(vars(self), memo))
        return twin


class Queue(_AsInEventlet, gevent.queue.Queue):  # type: ignore[misc]
    pass


class LifoQueue(_AsInEventlet, gevent.queue.LifoQueue):  # type: ignore[misc]
    pass


class PriorityQueue(_AsInEventlet, gevent.queue.PriorityQueue):  # type: ignore[misc]
    pass
