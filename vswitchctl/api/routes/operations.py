"""API routes that return or stream the progress of an operation, such as an apply or a destroy."""

import asyncio
import math
import time
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import Annotated

from anyio import CapacityLimiter
from fastapi import Query
from fastapi.responses import StreamingResponse

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.changes.cluster_progress import ClusterOperations
from vswitchctl.model.views.operations import OperationState, OperationView

HEARTBEAT_INTERVAL = 5.0
"""The heartbeat interval of an idle progress stream, in seconds.

Heartbeats reveal a lost connection, so that the server can free the stream's thread.
"""

UNCOMPRESSED_HEADERS = {"Content-Encoding": "identity"}
"""The reply headers that disable compression of a stream. Compression would delay the events."""

EventsWait = Annotated[
    float | None,
    Query(
        ge=0,
        description="End the stream after this number of seconds, even if the operation is still running.",
    ),
]

router = noun_router("operations", "/operations")


@router.get("/{operation_id}")
@access(gives_way=False)
def operation(operation_id: str, host: HostDep) -> OperationView:
    """Return the current state of an operation."""
    return host.operations.get(operation_id)


@router.get(
    "/{operation_id}/events",
    operation_id="follow_operation",
    response_class=StreamingResponse,
    responses={
        200: {
            "description": (
                "A stream with one OperationView object per line. The stream ends when the operation ends."
            ),
            "content": {"application/x-ndjson": {"schema": {"$ref": "#/components/schemas/OperationView"}}},
        }
    },
)
@access(gives_way=False)
async def events(
    operation_id: str, host: HostDep, waiting: WaitingDep, wait: EventsWait = None
) -> StreamingResponse:
    """Stream the progress of an operation as NDJSON.

    The first line is the current state, each further line reports a change, and the last line is the final
    state. If nothing changes, the daemon repeats the current state every 5 seconds.
    """
    first = await in_thread(waiting, lambda: host.operations.get(operation_id))
    return StreamingResponse(
        _stream_progress(host, waiting, first, wait),
        media_type="application/x-ndjson",
        headers=UNCOMPRESSED_HEADERS,
    )


async def _stream_progress(
    host: Host, waiting: CapacityLimiter, first: OperationView, wait: float | None
) -> AsyncIterator[str]:
    deadline = math.inf if wait is None else time.monotonic() + wait
    view = first
    yield view.model_dump_json() + "\n"
    while view.state is OperationState.RUNNING:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            break
        view = await _wait_for_change(host, waiting, view, remaining)
        yield view.model_dump_json() + "\n"


async def wait_for_end(
    host: Host, waiting: CapacityLimiter, operation: OperationView, seconds: float
) -> OperationView:
    """Wait at most `seconds` for an operation to end, and return the state of the operation."""
    deadline = time.monotonic() + seconds
    view = operation
    if view.state is OperationState.RUNNING and seconds > 0:
        await _wait_for_local_end(host.operations, view.id, seconds)
        # If no other host takes part, there is nothing more to wait for.
        if host.operations.is_here_alone(view.id):
            return host.operations.get(view.id)
        if time.monotonic() >= deadline:
            return await in_thread(waiting, partial(host.operations.get, view.id))
    while view.state is OperationState.RUNNING:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            break
        view = await in_thread(
            waiting, partial(_block_until_end, host, view, min(remaining, HEARTBEAT_INTERVAL))
        )
    return view


async def _wait_for_local_end(operations: ClusterOperations, operation_id: str, seconds: float) -> None:
    """Wait until the local host has finished its part of an operation, such as applying a topology.

    Progress updates are ignored, because handling them would slow the operation down.
    """
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()

    def wake() -> None:
        with suppress(RuntimeError):  # Ignore the error if the asyncio loop has already closed.
            loop.call_soon_threadsafe(ended.set)

    with operations.at_end(operation_id, wake), suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await ended.wait()


def _block_until_end(host: Host, seen: OperationView, timeout: float) -> OperationView:
    """Block until an operation finishes or the timeout expires, and return the operation's state.

    Run this function in a worker thread, to keep the load off the asyncio loop.
    """
    deadline = time.monotonic() + timeout
    while seen.state is OperationState.RUNNING:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            break
        seen = host.operations.wait(seen.id, seen, remaining)
    return seen


async def _wait_for_change(
    host: Host, waiting: CapacityLimiter, seen: OperationView, remaining: float
) -> OperationView:
    timeout = min(remaining, HEARTBEAT_INTERVAL)
    return await in_thread(waiting, lambda: host.operations.wait(seen.id, seen, timeout))
