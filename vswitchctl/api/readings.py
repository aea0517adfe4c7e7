"""Keep a list between the requests for its pages, so that it is read only once.

`READINGS` keeps a list for ten seconds under the cursor of its next page, so that all pages together cost
about one request. A reading serves only its caller, and only once, so a repeated request gets fresh data. If
the readings exceed 200,000 items, the caller that holds the most loses its oldest one. Flows are kept from
the second page on, by the host that has them, and a later page asks only the hosts that it needs.
"""

import threading
import time
from collections import Counter
from collections.abc import Hashable
from typing import Any, Final, NamedTuple

from fastapi import Request

from vswitchctl.api.dependencies import caller_of
from vswitchctl.runtime.time_scale import scaled

MAX_AGE: Final = scaled(10.0)
"""After this many seconds, the next page reads its list again."""

MAX_ITEMS: Final = 200_000
"""All readings together have at most this many items, unless a single one is larger."""

MIN_ITEMS: Final = 1000
"""A shorter reading counts as this many items, which bounds the number of readings."""


class Reading(NamedTuple):
    content: Any
    items: int
    expires: float

    @classmethod
    def of(cls, content: object, items: int) -> Reading:
        return cls(content, max(items, MIN_ITEMS), time.monotonic() + MAX_AGE)


def _holder_of(request: Request) -> Hashable:
    return request.app, caller_of(request)


class Readings:
    """The lists whose next page a caller may request. The class is thread-safe.

    A reading serves one request of its own caller. A cursor does not depend on it, so a lost reading only
    costs time.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: dict[tuple[Hashable, Hashable], Reading] = {}
        self._has_timer = False

    def take(self, request: Request, page: Hashable) -> Reading | None:
        with self._lock:
            reading = self._kept.pop((_holder_of(request), page), None)
        return reading if reading is not None and reading.expires > time.monotonic() else None

    def keep(self, request: Request, next_page: Hashable, reading: Reading) -> None:
        with self._lock:
            self._kept[_holder_of(request), next_page] = reading
            while len(self._kept) > 1 and sum(kept.items for kept in self._kept.values()) > MAX_ITEMS:
                self._drop_one()
            if not self._has_timer:
                self._start_timer()

    def _drop_one(self) -> None:
        """Drop the oldest reading of the caller that holds the most."""
        items = Counter[Hashable]()
        for (caller, _), reading in self._kept.items():
            items[caller] += reading.items
        largest = max(items, key=items.__getitem__)
        del self._kept[next(key for key in self._kept if key[0] == largest)]

    def _start_timer(self) -> None:
        self._has_timer = bool(self._kept)
        if self._has_timer:
            timer = threading.Timer(MAX_AGE, self._drop_expired)
            timer.daemon = True
            timer.start()

    def _drop_expired(self) -> None:
        with self._lock:
            now = time.monotonic()
            self._kept = {key: reading for key, reading in self._kept.items() if reading.expires > now}
            self._start_timer()


READINGS: Final = Readings()
"""There is one instance, because the bound on memory holds for the process."""
