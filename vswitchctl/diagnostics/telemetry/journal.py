"""Event journal: the latest events, numbered, in bounded ring buffers in memory.

A subscriber has a cursor and no queue: it asks for events after a number. So one that is slow or stuck holds
nothing, and gets the number of events that it has lost.
"""

from __future__ import annotations

import secrets
import threading
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from heapq import merge
from itertools import islice, takewhile
from operator import attrgetter
from typing import Any

from vswitchctl.fair_queue import FairQueue
from vswitchctl.model.views.events import EventFilter, EventKind, EventView, NewEvent

MAX_EVENTS = 10_000
"""Maximum number of events, about 10 MB; the oldest go first."""

MAX_ACL_LINES = 1000
"""Maximum lines of ACL logs, kept apart: a flood of logged packets pushes out no other events."""

BATCH = 256
"""Maximum number of events that a subscriber gets at once."""

ALL = EventFilter()

_number = attrgetter("number")

_FIELDS = set(EventView.model_fields)
"""One set for all events: each would have one of its own, which takes half of its memory."""

Wake = Callable[[], None]


@dataclass(frozen=True, slots=True)
class EventBatch:
    """Events in order, and the cursor to go on from, which also passes those that do not fit a filter.

    told: how many above that were reported lost already. more: there were further ones by then.
    """

    events: tuple[EventView, ...]
    last: int
    told: int = 0
    more: bool = False


class _Ring(Sequence[EventView]):
    """The last `size` events, oldest first. gone: the number of the last one that was pushed out."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._kept: list[EventView] = []
        self._oldest = 0
        self.gone = 0

    def append(self, event: EventView) -> None:
        if len(self._kept) < self._size:
            self._kept.append(event)
            return
        self.gone = self._kept[self._oldest].number
        self._kept[self._oldest] = event
        self._oldest = (self._oldest + 1) % self._size

    def __len__(self) -> int:
        return len(self._kept)

    def __getitem__(self, index: Any) -> Any:
        if not 0 <= index < len(self._kept):
            raise IndexError(index)
        return self._kept[(self._oldest + index) % self._size]

    def place(self, number: int) -> int:
        """The index of the first event above a number."""
        return bisect_right(self, number, key=_number)

    def above(self, number: int) -> Iterator[EventView]:
        return (self[index] for index in range(self.place(number), len(self)))


class _FairRing(_Ring):
    """A ring buffer that, when it is full, discards the oldest event of the tenant with the most events."""

    def __init__(self, size: int) -> None:
        super().__init__(size)
        self._numbers = FairQueue[int](size)

    def append(self, event: EventView, share: bytes = b"") -> None:
        self._kept.append(event)
        discarded = self._numbers.put(share, event.number)
        if discarded is not None:
            del self._kept[bisect_right(self._kept, discarded, key=_number) - 1]
            self.gone = max(self.gone, discarded)

    def __getitem__(self, index: Any) -> Any:
        return self._kept[index]


class Journal:
    """Thread-safe; `record` does no I/O and never waits for subscribers."""

    def __init__(self, kept: int = MAX_EVENTS, kept_of_acls: int = MAX_ACL_LINES) -> None:
        self.life = secrets.token_hex(4)
        """Tells the numbers of this start of the daemon from those of another."""
        self._acls, self._others = _FairRing(kept_of_acls), _Ring(kept)
        self._changed = threading.Condition()
        self._last = 0
        self._wakes: tuple[Wake, ...] = ()
        self._counts: Counter[EventKind] = Counter()
        self._lost = 0
        self._following = 0

    def record(self, *new_events: NewEvent) -> None:
        """Write down events, one after the other, and wake subscribers once."""
        self.record_all(new_events)

    def record_all(self, new_events: Iterable[NewEvent], share: bytes = b"") -> None:
        """Record events as `record` does. `share` identifies the tenant that caused ACL log lines."""
        with self._changed:
            last_number = self._last
            for new_event in new_events:
                self._add(new_event, share)
            if self._last == last_number:
                return
            self._changed.notify_all()
        for wake in self._wakes:
            wake()

    def _add(self, new_event: NewEvent, share: bytes) -> None:
        self._last += 1
        self._counts[new_event.kind] += int(new_event.fields.get("count", 1))
        event = EventView.model_construct(
            _FIELDS,
            number=self._last, time=datetime.now(UTC), kind=new_event.kind,
            topology=new_event.topology, entity=new_event.entity, message=new_event.message,
            fields=new_event.fields,
        )  # fmt: skip
        if new_event.kind is EventKind.ACL_LOG:
            self._acls.append(event, share)
        else:
            self._others.append(event)

    # -- reading -----------------------------------------------------------------------------------------

    def after(
        self, number: int, event_filter: EventFilter = ALL, limit: int = BATCH, reported: int = 0
    ) -> EventBatch:
        """Up to `limit` events above a number, oldest first. A number not reached yet stands for 0.

        Where some that might have fitted are not kept any more, an `events.lost` stands before the rest and
        counts what is gone. reported: that of the batch before.
        """
        with self._changed:
            if number > self._last:
                number = reported = 0
            discarded = max((ring.gone for ring in self._rings(event_filter)), default=0)
            missed = self._missing(number, discarded) - reported
            self._lost += missed
            fitting = (event for event in self._above(number) if event_filter.fits(event))
            events = tuple(islice(fitting, limit))
            has_more = next(fitting, None) is not None
            last = events[-1].number if has_more and events else self._last
            reported = self._missing(last, discarded)
        if missed:
            events = (_lost(missed, discarded), *events)
        return EventBatch(events, last, reported, has_more)

    def latest(
        self, count: int, event_filter: EventFilter = ALL, since: datetime | None = None
    ) -> tuple[EventView, ...]:
        """The last `count` events that fit, oldest first. since: none from before."""
        with self._changed:
            events = merge(reversed(self._acls), reversed(self._others), key=_number, reverse=True)
            recent = takewhile(lambda event: since is None or event.time >= since, events)
            found = tuple(islice(filter(event_filter.fits, recent), count))
        return found[::-1]

    def _rings(self, event_filter: EventFilter) -> Iterator[_Ring]:
        acls = EventKind.ACL_LOG.subject
        if event_filter.concerns(acls):
            yield self._acls
        if not event_filter.kinds or any(kind.partition(".")[0] != acls for kind in event_filter.kinds):
            yield self._others

    def _missing(self, start: int, end: int) -> int:
        """How many events above one number and up to another are not kept."""
        if end <= start:
            return 0
        still_there = sum(ring.place(end) - ring.place(start) for ring in (self._acls, self._others))
        return end - start - still_there

    def _above(self, number: int) -> Iterator[EventView]:
        return merge(self._acls.above(number), self._others.above(number), key=_number)

    def of_acls(self) -> tuple[EventView, ...]:
        """The lines of ACLs' logs that are kept."""
        with self._changed:
            return tuple(self._acls)

    def wait(self, true: Callable[[], bool], timeout: float) -> None:
        """Block until it is true after some event, or for `timeout` seconds. It must be quick."""
        with self._changed:
            self._changed.wait_for(true, timeout)

    def follow(self, wake: Wake) -> Callable[[], None]:
        """Subscribe: `wake` is called after events, from whatever thread, and must return at once.

        Returns what ends that.
        """
        with self._changed:
            self._wakes += (wake,)

        def end() -> None:
            with self._changed:
                self._wakes = tuple(waker for waker in self._wakes if waker is not wake)

        return end

    # -- figures -----------------------------------------------------------------------------------------

    @property
    def last(self) -> int:
        """The number of the last event."""
        with self._changed:
            return self._last

    @property
    def followers(self) -> int:
        """Number of subscribers."""
        with self._changed:
            return self._following

    def joined(self, change: int) -> None:
        """Count one subscriber more, or less."""
        with self._changed:
            self._following += change

    @property
    def lost(self) -> int:
        """Number of events reported as lost, of all subscribers together."""
        with self._changed:
            return self._lost

    def counts(self) -> dict[EventKind, int]:
        """How many events of each kind there were since the daemon started."""
        with self._changed:
            return dict(self._counts)


def _lost(count: int, number: int) -> EventView:
    if count == 1:
        message = "1 event was lost, because the daemon keeps only the most recent events"
    else:
        message = f"{count} events were lost, because the daemon keeps only the most recent events"
    return EventView(
        number=number,
        time=datetime.now(UTC),
        kind=EventKind.EVENTS_LOST,
        message=message,
        fields={"lost": count},
    )
