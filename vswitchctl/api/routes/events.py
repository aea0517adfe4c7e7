"""API routes that return stored events and stream new events as server-sent events (SSE)."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime, timedelta
from typing import Annotated, Literal

from fastapi import Depends, Header, Query, Request
from fastapi.responses import StreamingResponse

from vswitchctl.api.dependencies import HostDep, caller_of
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.pagination import array
from vswitchctl.api.roles import access
from vswitchctl.diagnostics.telemetry.journal import EventBatch, Journal
from vswitchctl.errors import RetryableError, UserError
from vswitchctl.model.views.events import SUBJECTS, EventFilter, EventKind, EventView, HostEventView
from vswitchctl.topology.similar_names import suggest_name

HEARTBEAT_INTERVAL = 15.0
"""The number of idle seconds after which the event stream sends an SSE comment as a heartbeat.

The heartbeat lets the client and the server detect a lost connection.
"""

MAX_SUBSCRIBERS = 1000
"""The maximum number of clients that may follow the event stream at the same time.

Each client costs the daemon one asyncio task and the memory for at most one batch of events.
"""

MAX_LATEST_EVENTS = 1000
MAX_EVENT_AGE = 366 * 86400

router = noun_router("events")

Format = Literal["sse", "json", "ndjson"]


async def _kinds(
    request: Request,
    kind: Annotated[
        list[str] | None,
        Query(
            description=(
                "Return only events of this kind, such as 'drift.found'. A prefix such as 'drift' selects "
                "all kinds with that prefix. To select several kinds, repeat the parameter or use commas."
            )
        ),
    ] = None,
) -> frozenset[str]:
    words = ",".join(kind or ()).split(",")
    kinds = frozenset(word.strip() for word in words if word.strip())
    if caller_of(request).host:  # A host with a later release may ask for a kind that this one lacks.
        return kinds
    valid_kinds = sorted({*SUBJECTS, *(event_kind.value for event_kind in EventKind)})
    # Report the first unknown kind, if there is one.
    for name in kinds - set(valid_kinds):
        raise UserError(
            f"unknown event kind '{name}'", suggest_name(name, valid_kinds, "the event kinds are:")
        )
    return kinds


KindsDep = Annotated[frozenset[str], Depends(_kinds)]


async def _filter(
    kinds: KindsDep,
    topology: Annotated[str, Query()] = "",
    entity: Annotated[
        str,
        Query(
            description=(
                "Return only the events of this topology object, such as 'nodes/web1'. The name can "
                "have the prefix "
                "TOPOLOGY/."
            )
        ),
    ] = "",
) -> EventFilter:
    return EventFilter(kinds, topology, entity)


async def _resume_position(
    host: HostDep,
    after: Annotated[
        int | None,
        Query(ge=0, description="Return only the events whose sequence number is greater than this number."),
    ] = None,
    last_event_id: Annotated[
        str | None,
        Header(
            description=(
                "The ID of the last event that you received. An interrupted stream resumes after that event."
            )
        ),
    ] = None,
) -> int:
    """Return the sequence number of the last event that the client has received.

    The number comes from the query parameter `after`, or else from the Last-Event-ID header.
    """
    if after is not None or last_event_id is None:
        return after or 0
    journal_id, _, number = last_event_id.partition("-")
    return host.acl_log.journal.position(journal_id, int(number)) if number.isdecimal() else 0


@router.get("/events:latest")
def latest_events(
    host: HostDep,
    kinds: KindsDep,
    latest: Annotated[
        int,
        Query(
            ge=1, le=MAX_LATEST_EVENTS, description="The maximum number of events to return from each host."
        ),
    ] = 100,
    seconds: Annotated[
        int | None,
        Query(
            ge=1,
            le=MAX_EVENT_AGE,
            description=(
                "The maximum age of the events in seconds. Each host measures the age with its own clock."
            ),
        ),
    ] = None,
) -> tuple[HostEventView, ...]:
    """List the latest events of all hosts, sorted by host and sequence number.

    To follow the events of one host, use `GET /events`.
    """
    since = None if seconds is None else datetime.now(UTC) - timedelta(seconds=seconds)
    recent_events = host.acl_log.journal.latest(latest, EventFilter(kinds), since)
    return tuple(HostEventView.model_construct(**dict(event)) for event in recent_events)


@router.get(
    "/events",
    operation_id="follow_events",
    response_class=StreamingResponse,
    responses={
        200: {
            "description": (
                "An endless stream of server-sent events. If `format` is `json` or `ndjson`, the reply "
                "contains only the stored events."
            ),
            "content": {
                "text/event-stream": {"schema": {"type": "string"}},
                "application/x-ndjson": {"schema": {"$ref": "#/components/schemas/EventView"}},
            },
            "model": tuple[EventView, ...],
        }
    },
)
@access(gives_way=False)
async def events(
    request: Request,
    host: HostDep,
    chosen: Annotated[EventFilter, Depends(_filter)],
    start: Annotated[int, Depends(_resume_position)],
    format: Annotated[  # The builtin name `format` is needed for `?format=` in the URL.
        Format,
        Query(
            description=(
                "The format of the reply. `sse` keeps streaming new events. `json` and `ndjson` return the "
                "stored events and then end the reply."
            )
        ),
    ] = "sse",
) -> StreamingResponse:
    """Stream the events of this host.

    Events report on ports, links, drift and its repair, ACL logs, operations, VMs, sessions and topologies.
    The stream sends the stored events first, and then each new event as it happens. If a client reads so
    slowly that it misses events, the client receives an `events.lost` event with the number of lost events.
    """
    journal = host.acl_log.journal
    if format == "sse":
        if journal.followers >= MAX_SUBSCRIBERS:
            raise RetryableError(
                f"cannot open another event stream: the limit of {MAX_SUBSCRIBERS} clients has been reached",
                "close some event streams, or read the stored events with ?format=json",
            )
        stream = _stream(journal, chosen, start, request.app.state.event_subscription)
        return StreamingResponse(
            stream, media_type="text/event-stream", headers={"Cache-Control": "no-store"}
        )
    lines = (event.line for batch in _read_stored_batches(journal, chosen, start) for event in batch.events)
    if format == "json":
        return StreamingResponse(array(lines), media_type="application/json")
    return StreamingResponse((f"{line}\n" for line in lines), media_type="application/x-ndjson")


def _read_stored_batches(journal: Journal, event_filter: EventFilter, start: int) -> Iterator[EventBatch]:
    batch = journal.after(start, event_filter)
    yield batch
    while batch.more:
        batch = journal.after(batch.last, event_filter, reported=batch.reported_lost)
        yield batch


class _EventNotifier:
    """Wakes the asyncio tasks that stream events to HTTP clients when a new event is logged.

    A burst of events wakes the tasks only once.
    """

    def __init__(self, journal: Journal) -> None:
        self._loop = asyncio.get_running_loop()
        self._wake_pending = False
        self._next = asyncio.Event()
        self._unsubscribe = journal.follow(self._wake)

    @property
    def next(self) -> asyncio.Event:
        """Return an `asyncio.Event` that is set when the event log gets its next entry.

        Get this property before you read the log, or you may miss an entry.
        """
        return self._next

    def end(self) -> None:
        self._unsubscribe()

    def _wake(self) -> None:
        """Notify the open HTTP event streams of a new event. Any thread may call this method."""
        if not self._wake_pending:
            self._wake_pending = True
            # Ignore the RuntimeError from a closed asyncio loop, because no clients are left to notify.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._wake_streams)

    def _wake_streams(self) -> None:
        self._wake_pending = False
        woken = self._next
        self._next = asyncio.Event()
        woken.set()


class SharedSubscription:
    """Lets all HTTP event streams share one subscription to the daemon's event log.

    All streams must run in the same asyncio loop.
    """

    def __init__(self) -> None:
        self._notifier: _EventNotifier | None = None
        self._stream_count = 0

    @contextlib.contextmanager
    def join(self, journal: Journal) -> Iterator[_EventNotifier]:
        if self._notifier is None:
            self._notifier = _EventNotifier(journal)
        self._stream_count += 1
        notifier = self._notifier
        journal.joined(1)
        try:
            yield notifier
        finally:
            self._stream_count -= 1
            journal.joined(-1)
            if not self._stream_count:
                notifier.end()
                self._notifier = None


async def _stream(
    journal: Journal, event_filter: EventFilter, start: int, event_subscription: SharedSubscription
) -> AsyncIterator[str]:
    """Yield server-sent events (html.spec.whatwg.org, section 9.2) until the client disconnects.

    Events are read and sent one batch at a time, so that a slow client cannot fill the daemon's memory.
    """
    with event_subscription.join(journal) as notifier:
        yield ": the stream begins with the stored events\n\n"
        batch = EventBatch((), start)
        while True:
            wakeup = notifier.next
            batch = journal.after(batch.last, event_filter, reported=batch.reported_lost)
            if batch.events:
                yield "".join(_format_sse_message(journal, event) for event in batch.events)
            elif not batch.more and not await _wait_for_event(wakeup, HEARTBEAT_INTERVAL):
                yield ": alive\n\n"


async def _wait_for_event(wakeup: asyncio.Event, seconds: float) -> bool:
    try:
        await asyncio.wait_for(wakeup.wait(), seconds)
    except TimeoutError:
        return False
    return True


def _format_sse_message(journal: Journal, event: EventView) -> str:
    return f"id: {journal.life}-{event.number}\nevent: {event.kind}\ndata: {event.line}\n\n"
