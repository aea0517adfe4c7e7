"""Proxy for reads with `?host=NAME`: another host's daemon answers in this one's place.

`.` is the host that is asked, whatever its name.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from urllib.parse import parse_qsl

import httpx
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import StreamingResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from vswitchctl.api.dependencies import in_thread
from vswitchctl.api.fan_out import SILENCE, Peers, waits
from vswitchctl.api.problems import http_problem, problem_of, problem_response
from vswitchctl.api.roles import Call
from vswitchctl.errors import Forbidden, NotFound, VswitchctlError
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.views.tokens import Caller, Role

HERE = "."

ASKED = ("accept", "accept-encoding", "content-type", "if-none-match", "last-event-id")
"""Headers of the request that are passed on."""

ANSWERED = (
    *("content-type", "content-encoding", "cache-control", "etag", "last-modified", "link", "vary"),
    *("retry-after", "allow"),
)
"""Headers of the answer that are passed on."""


class Relay:
    """ASGI middleware behind the guard."""

    def __init__(self, app: ASGIApp, peers: Peers) -> None:
        self._app = app
        self._peers = peers

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        query = parse_qsl(scope.get("query_string", b"").decode("latin-1"), keep_blank_values=True)
        host = next((value for name, value in query if name == "host"), None)
        if scope["type"] != "http" or host is None or scope["state"]["call"] is None:
            await self._app(scope, receive, send)
            return
        try:
            if host in (HERE, self._peers.host):
                answer = self._app
            else:
                self._check(host, scope["state"]["caller"], scope["state"]["call"])
                answer = await self._ask(host, tuple(query), Request(scope, receive))
        except VswitchctlError as error:
            answer = problem_response(problem_of(error), {"Retry-After": "1"} if error.retryable else None)
        except HTTPException as error:  # the body is too large
            answer = http_problem(error)
        except ClientDisconnect:
            return
        await answer(scope, receive, send)

    def _check(self, host: str, caller: Caller, call: Call) -> None:
        """Raises NotFound, Forbidden."""
        if caller.host:
            raise NotFound(
                f"a request for host '{host}' arrived at host '{self._peers.host}'",
                f"check the setting peer_listen on host '{host}'",
            )
        if call.role is not Role.VIEWER:
            raise Forbidden(
                (
                    f"cannot forward the request '{call.method} {call.path}' to host '{host}', because "
                    "hosts have only read access to each other"
                ),
                f"send the request directly to the daemon of host '{host}'",
            )

    async def _ask(self, host: str, query: tuple[tuple[str, str], ...], request: Request) -> ASGIApp:
        """Raises NotFound, Unreachable."""
        caller: Caller = request.scope["state"]["caller"]
        headers = {"accept": "*/*", "accept-encoding": "identity", **_chosen(request.headers, ASKED)}
        question = Question(
            request.url.path, query, request.method, headers, await request.body(),
            "" if caller.tenant is None else str(caller.tenant), SILENCE + waits(query),
        )  # fmt: skip
        waiting = request.scope["app"].state.waiting
        answer = await in_thread(waiting, partial(self._peers.open, host, question))

        async def pieces() -> AsyncIterator[bytes]:
            raw = answer.iter_raw()
            try:
                while piece := await in_thread(waiting, partial(next, raw, b"")):
                    yield piece
            finally:
                answer.close()

        return StreamingResponse(pieces(), answer.status_code, _chosen(answer.headers, ANSWERED))


def _chosen(headers: Headers | httpx.Headers, names: tuple[str, ...]) -> dict[str, str]:
    return {name: headers[name] for name in names if name in headers}
