"""The API route that verifies which endpoints of a topology can reach each other.

The verification changes nothing but may take seconds, so the route can stream its progress.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Literal

from fastapi import Query
from fastapi.responses import StreamingResponse

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.problems import problem_of
from vswitchctl.api.routes.operations import UNCOMPRESSED_HEADERS
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.views.flow_query import DEFAULT_TRACE_LIMIT
from vswitchctl.model.views.verify import VerifyProgress, VerifyRequest, VerifyView

PROGRESS_SCHEMA = {
    "type": "object",
    "required": ["done", "total"],
    "properties": {
        "done": {"type": "integer"},
        "total": {"type": "integer"},
        "result": {"anyOf": [{"$ref": "#/components/schemas/VerifyView"}, {"type": "null"}]},
    },
}
"""The JSON schema of `VerifyProgress`, which is one line of the progress stream."""

router = noun_router("topologies", "/topologies")

Destination = Annotated[
    str | None,
    Query(
        description=(
            "Verify only the traffic to this endpoint, node, network or tenant. Default: all destinations."
        )
    ),
]


@router.get(
    "/{name}:verify",
    operation_id="verify_topology",
    response_model=VerifyView,
    responses={
        200: {
            "description": (
                "The result of the verification. With `format=ndjson`, each line reports the progress, and "
                "the last line contains the result. If an error occurs, the stream ends with a Problem "
                "object."
            ),
            "content": {"application/x-ndjson": {"schema": PROGRESS_SCHEMA}},
        }
    },
)
async def verify(
    name: str,
    host: HostDep,
    waiting: WaitingDep,
    source: Annotated[
        str | None,
        Query(
            alias="from",
            description=(
                "Verify only the traffic from this endpoint, node, network or tenant. Default: all sources."
            ),
        ),
    ] = None,
    to: Destination = None,
    limit: Annotated[
        int, Query(ge=1, description="The maximum number of packets to verify individually.")
    ] = DEFAULT_TRACE_LIMIT,
    # The name `format` shadows a Python builtin, but it must match `?format=` in the URL.
    format: Annotated[Literal["json", "ndjson"], Query()] = "json",
) -> StreamingResponse | VerifyView:
    """Compute the reachability matrix of a topology, and verify it with traces of the installed flows.

    Open vSwitch computes the traces. The hosts send no packets except their health probes. If tenant
    isolation is violated, the result contains an example of the violation.
    """
    request = VerifyRequest(topology=name, source=source, to=to, limit=limit)
    progress = host.verification.verify(request)
    first = await in_thread(waiting, lambda: next(iter(progress)))
    if format == "ndjson":
        return StreamingResponse(
            _stream_progress(first, progress), media_type="application/x-ndjson", headers=UNCOMPRESSED_HEADERS
        )
    return await in_thread(waiting, lambda: _wait_for_result(first, progress))


def _stream_progress(first: VerifyProgress, progress: Iterator[VerifyProgress]) -> Iterator[str]:
    yield first.model_dump_json() + "\n"
    try:
        for update in progress:
            yield update.model_dump_json() + "\n"
    except VswitchctlError as error:
        yield problem_of(error).model_dump_json() + "\n"


def _wait_for_result(last: VerifyProgress, progress: Iterator[VerifyProgress]) -> VerifyView:
    for update in progress:
        last = update
    assert last.result is not None  # noqa: S101  # The last progress report contains the result.
    return last.result
