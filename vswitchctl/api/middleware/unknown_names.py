"""Refuse a request with a query parameter or a body field that its route does not know.

Ignoring such a name could widen a filter, or turn an intended dry run into a real change. The same goes for
all but one value of a repeated parameter.

The middleware compares each request with the parameters and the body that its route declares, so a new route
needs no check of its own. It runs after access control, and before a request is forwarded with `?host=NAME`.

Requests from other hosts skip it, and the models of request bodies ignore unknown fields, because two
releases must work together. A host that sends a new option must therefore check the receiver's release if
ignoring the option would do harm. The keys of a topology are the exception, because an unknown one is refused
from every caller.
"""

import json
import re
from itertools import islice
from typing import Any

from anyio.to_thread import run_sync
from fastapi import Request, Response
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Receive, Scope, Send

from vswitchctl.api.middleware.idempotency import replay_body
from vswitchctl.api.problems import (
    MAX_UNKNOWN_NAMES,
    UNCLEAR_VALUE,
    UNKNOWN_NAME,
    http_problem,
    invalid_request_problem,
    problem_response,
)
from vswitchctl.api.roles import Call
from vswitchctl.api.route_inputs import Place
from vswitchctl.api.topology_parsing import is_yaml
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.http_server.limits import unread
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.runtime.surrogates import SURROGATE_REMEDY, find_surrogates

MAX_BYTES_ON_EVENT_LOOP = 64 * 1024
"""A larger body is checked in a thread, so that it does not delay other requests."""

_MAY_HAVE_SURROGATE = re.compile(rb"\\u[dD]|[\xed\x00]")
"""Matches the start of a surrogate as an escape or in UTF-8, and any body in UTF-16 or UTF-32."""

UNEXPECTED_BODY = {"loc": ("body",), "type": "unexpected_body", "msg": "this route takes no body"}


class RefuseUnknownNames:
    """ASGI middleware that checks the names in a request, after its authentication.

    Another host may run an older or a newer release, so its requests are not checked. This middleware must
    therefore run before a client's request is forwarded.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["state"]["call"] is None or scope["state"]["caller"].host:
            await self._app(scope, receive, send)
            return
        call: Call = scope["state"]["call"]
        request = Request(scope, receive)
        responder: ASGIApp | None = _check_query(call, request)
        if responder is None:
            try:
                body = await request.body()
            except HTTPException as error:  # The body exceeds the size limit.
                responder = http_problem(error)
            except ClientDisconnect:
                return
            else:
                if len(body) > MAX_BYTES_ON_EVENT_LOOP:
                    responder = await run_sync(_check_body, call, request, body)
                else:
                    responder = _check_body(call, request, body)
                receive = replay_body(body, receive)
        await (responder or self._app)(scope, receive, send)


def _check_query(call: Call, request: Request) -> Response | None:
    places: list[Place] = [
        ("query", name) for name in request.query_params if name not in call.inputs.parameters
    ]
    errors = _errors_at(places) or _repetition_errors(call, request)
    if not errors:
        return None
    return problem_response(invalid_request_problem(call, errors), unread(request.headers))


def _repetition_errors(call: Call, request: Request) -> list[dict[str, Any]]:
    errors = []
    for name in sorted(request.query_params.keys() - call.inputs.repeatable):
        values = set(request.query_params.getlist(name))
        if len(values) > 1:
            message = f"the parameter '{name}' takes one value, but the request has {len(values)}"
            errors.append(_unclear_value(("query", name), message, "send one request for each value"))
    return errors


def _unclear_value(place: Place, message: str, remedy: str) -> dict[str, Any]:
    return {"loc": place, "type": UNCLEAR_VALUE, "msg": message, "remedy": remedy}


@without_collecting
def _check_body(call: Call, request: Request, body: bytes) -> Response | None:
    takes_body = call.inputs.body is not None
    if not body.strip() or (takes_body and is_yaml(request)):
        return None
    try:
        data = json.loads(body)
    except ValueError, RecursionError:
        data = body  # A route that takes a body reports the syntax error itself.
    else:
        if call.inputs.body is TopologyDocument:  # Its parser reuses the data, whereas FastAPI decodes again.
            request.state.decoded = data
    errors = _errors_at(list(islice(call.inputs.unknown_fields(data), MAX_UNKNOWN_NAMES)))
    if not errors and not takes_body and data not in (None, {}):
        errors = [UNEXPECTED_BODY]
    if not errors and _MAY_HAVE_SURROGATE.search(body):
        for path, message in islice(find_surrogates(data), MAX_UNKNOWN_NAMES):
            errors.append(_unclear_value(("body", *path), message, SURROGATE_REMEDY))
    return problem_response(invalid_request_problem(call, errors)) if errors else None


def _errors_at(places: list[Place]) -> list[dict[str, Any]]:
    return [
        {"loc": place, "type": UNKNOWN_NAME, "msg": "unknown name"} for place in places[:MAX_UNKNOWN_NAMES]
    ]
