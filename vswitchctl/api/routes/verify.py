"""The API route that verifies which endpoints of a topology can reach each other.

The verification changes nothing but may take seconds, so the route can stream its progress. It advances
from one report of its progress to the next, and only while the client is connected.
"""

from collections.abc import Generator, Iterator
from contextlib import closing
from functools import partial
from itertools import chain
from typing import Annotated, Literal

import httpx
from fastapi import Query, Request
from fastapi.responses import Response, StreamingResponse
from pydantic import TypeAdapter, ValidationError
from pydantic_core import to_json
from starlette.background import BackgroundTask

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import PEER_REPLY_TIMEOUT, Peers
from vswitchctl.api.host_proxy import LOCAL_HOST_ALIAS
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.problems import problem_of
from vswitchctl.api.roles import access
from vswitchctl.api.routes.operations import UNCOMPRESSED_HEADERS
from vswitchctl.api.verify_findings import list_findings
from vswitchctl.cluster.daemons.api_errors import error_from_problem, error_from_response
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.common import Problem
from vswitchctl.model.views.flow_query import DEFAULT_TRACE_LIMIT
from vswitchctl.model.views.verify import TRACES_PER_PACKET, VerifyProgress, VerifyRequest, VerifyView

PROGRESS_SCHEMA = {
    "type": "object",
    "required": ["done", "total"],
    "properties": {
        "done": {"type": "integer"},
        "total": {"type": "integer"},
        "traces": {"type": "integer"},
        "result": {"anyOf": [{"$ref": "#/components/schemas/VerifyView"}, {"type": "null"}]},
        "findings": {"type": "array", "items": {"type": "object"}},
    },
}
"""The JSON schema of `VerifyProgress`, which is one line of the progress stream."""

_LINE = TypeAdapter[VerifyProgress | Problem](VerifyProgress | Problem)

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
@access(forwards=True, queued=True)
async def verify(
    request: Request,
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
        int,
        Query(
            ge=1,
            description=(
                "The maximum number of packets to verify individually. The switches run at most "
                f"{TRACES_PER_PACKET} times as many traces."
            ),
        ),
    ] = DEFAULT_TRACE_LIMIT,
    # The name `format` shadows a Python builtin, but it must match `?format=` in the URL.
    format: Annotated[Literal["json", "ndjson"], Query()] = "json",
) -> Response | VerifyView:
    """Compute the reachability matrix of a topology, and verify it with traces of the installed flows.

    Open vSwitch computes the traces. The hosts send no packets except their health probes. If tenant
    isolation is violated, the result contains an example of the violation. The verification stops if the
    client disconnects.
    """
    peers: Peers = request.app.state.peers
    named_host = request.query_params.get("host", LOCAL_HOST_ALIAS)
    if named_host in (LOCAL_HOST_ALIAS, peers.host):
        source = source and host.name_tap(source)
        to = to and host.name_tap(to)
        progress = host.verification.verify(VerifyRequest(topology=name, source=source, to=to, limit=limit))
    else:
        progress = _verify_on_host(peers, named_host, request)
    update: VerifyProgress = await in_thread(waiting, partial(next, progress))
    if format == "ndjson":
        lines = _stream_progress(update, progress)
        return StreamingResponse(
            lines,
            media_type="application/x-ndjson",
            headers=UNCOMPRESSED_HEADERS,
            background=BackgroundTask(lines.close),  # This also runs if the client has left.
        )
    while update.result is None:
        if await request.is_disconnected():
            return Response()
        update = await in_thread(waiting, partial(next, progress))
    return update.result


def _verify_on_host(peers: Peers, host: str, request: Request) -> Iterator[VerifyProgress]:
    """Yield the progress of a verification on another host, which stops when this generator is dropped.

    The request always asks for a stream, because a thread that waits for a whole reply cannot be stopped.
    """
    query = tuple({**request.query_params, "format": "ndjson"}.items())
    peer_request = PeerRequest(request.url.path, query, seconds=PEER_REPLY_TIMEOUT)
    try:
        with closing(peers.open(host, peer_request)) as response:
            if response.is_error:
                response.read()
                raise error_from_response(response)
            for line in response.iter_lines():
                update = _LINE.validate_json(line)
                if isinstance(update, Problem):
                    raise error_from_problem(update)
                yield update
                if update.result is not None:
                    return
    except (httpx.HTTPError, ValidationError) as error:
        raise Unreachable(f"cannot read the verification of host '{host}': {error}") from error
    raise Unreachable(f"host '{host}' ended its reply before the verification had a result")


def _stream_progress(first: VerifyProgress, progress: Iterator[VerifyProgress]) -> Generator[bytes]:
    try:
        for update in chain([first], progress):
            findings = () if update.result is None else tuple(list_findings(update.result))
            yield to_json(update.model_copy(update={"findings": findings})) + b"\n"
    except VswitchctlError as error:
        yield to_json(problem_of(error)) + b"\n"
