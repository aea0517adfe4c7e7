"""Forward read requests that have the parameter `?host=NAME` to the daemon of the named host.

The host name `.` always means the host that receives the request.
"""

import socket
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from urllib.parse import parse_qsl

import httpx
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import StreamingResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from vswitchctl.api.dependencies import in_thread
from vswitchctl.api.fan_out import PEER_REPLY_TIMEOUT, Peers, waits
from vswitchctl.api.problems import http_problem, problem_of, problem_response
from vswitchctl.api.roles import Call
from vswitchctl.errors import Forbidden, NotFound, VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.tokens import Caller, Role
from vswitchctl.runtime.differences import look_up_each

LOCAL_HOST_ALIAS = "."

FORWARDED_REQUEST_HEADERS = ("accept", "accept-encoding", "content-type", "if-none-match", "last-event-id")
"""The request headers that the proxy forwards to the other host."""

FORWARDED_REPLY_HEADERS = (
    "content-type",
    "content-encoding",
    "cache-control",
    "etag",
    "last-modified",
    "link",
    "vary",
    "retry-after",
    "allow",
)
"""The headers that the proxy copies from the other host's reply."""


class BrokenReply(Exception):
    """The other host's reply has broken off. Only an exception makes uvicorn break off the client's too."""


class Relay:
    """ASGI middleware that forwards an authenticated request to the host named by `?host=NAME`."""

    def __init__(self, app: ASGIApp, peers: Peers) -> None:
        self._app = app
        self._peers = peers

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        query = parse_qsl(scope.get("query_string", b"").decode("latin-1"), keep_blank_values=True)
        host = next((value for name, value in query if name == "host"), None)
        if scope["type"] != "http" or host is None or scope["state"]["call"] is None:
            await self._app(scope, receive, send)
            return
        caller = scope["state"]["caller"]
        call = scope["state"]["call"]
        try:
            route_forwards_itself = (call.access.members or call.access.forwards) and not caller.host
            if host in (LOCAL_HOST_ALIAS, self._peers.host) or route_forwards_itself:
                responder = self._app
            else:
                self._check_forwardable(host, caller, call)
                responder = await self._forward(host, tuple(query), Request(scope, receive))
        except VswitchctlError as error:
            responder = problem_response(problem_of(error), {"Retry-After": "1"} if error.retryable else None)
        except HTTPException as error:  # The request body exceeds the size limit.
            responder = http_problem(error)
        except ClientDisconnect:
            return
        await responder(scope, receive, send)

    def _check_forwardable(self, host: str, caller: Caller, call: Call) -> None:
        """Check that a request may be forwarded to another host.

        Raise NotFound if the request already comes from another daemon. Raise Forbidden if the request needs
        more than read access.
        """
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

    async def _forward(self, host: str, query: tuple[tuple[str, str], ...], request: Request) -> ASGIApp:
        """Forward a request to another host, and return a response that streams the host's reply.

        Raise NotFound if the host is unknown, and Unreachable if the host does not reply.
        """
        caller: Caller = request.scope["state"]["caller"]
        headers = {
            "accept": "*/*",
            "accept-encoding": "identity",
            **look_up_each(request.headers, FORWARDED_REQUEST_HEADERS),
        }
        peer_request = PeerRequest(
            request.url.path,
            query,
            request.method,
            headers,
            await request.body(),
            tenant="" if caller.tenant is None else str(caller.tenant),
            seconds=PEER_REPLY_TIMEOUT + waits(query),
        )
        waiting = request.scope["app"].state.waiting
        response = await in_thread(waiting, partial(self._peers.open, host, peer_request))

        async def pieces() -> AsyncIterator[bytes]:
            raw = response.iter_raw()
            try:
                while piece := await in_thread(waiting, partial(next, raw, b"")):
                    yield piece
            except httpx.TransportError as error:
                raise BrokenReply from error
            finally:
                _end_reading(response)
                response.close()

        return StreamingResponse(
            pieces(), response.status_code, look_up_each(response.headers, FORWARDED_REPLY_HEADERS)
        )


def _end_reading(response: httpx.Response) -> None:
    """Wake a thread that still waits for the reply, which would delay the daemon's exit.

    Closing a socket does not wake it (close(2)). See "Extensions" in the documentation of httpx.
    """
    stream = response.extensions.get("network_stream")
    if stream is not None and not response.is_closed:
        with suppress(OSError):
            # The method of an SSLSocket would discard the TLS session under the reading thread.
            socket.socket.shutdown(stream.get_extra_info("socket"), socket.SHUT_RDWR)
