"""Let the expensive requests of a read-only caller run one after another.

The threads of Python share one processor. Thirty requests at once would therefore slow an operator's change
thirty times, whereas one request at a time only halves its speed.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

WAITING_TURN: Final = 0.25
"""A request that waits on purpose, such as one with `?window=`, ends its turn after this many seconds."""


class Turns:
    """One queue for each caller. Only the event loop may use this class."""

    def __init__(self) -> None:
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    @asynccontextmanager
    async def taken(self, key: str, *, waits: bool) -> AsyncIterator[Callable[[], None]]:
        """Wait for the caller's turn, and yield a function that ends the turn early."""
        lock = self._locks.setdefault(key, asyncio.Lock())
        await lock.acquire()
        has_ended = False

        def end() -> None:
            nonlocal has_ended
            if not has_ended:
                has_ended = True
                lock.release()

        if waits:
            asyncio.get_running_loop().call_later(WAITING_TURN, end)
        try:
            yield end
        finally:
            end()
