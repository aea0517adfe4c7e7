"""Serve the web UI on a loopback port, and forward its API requests to a daemon.

This proxy is needed because a browser cannot open the daemon's Unix socket.

Any local user can connect to a loopback port, so every API request needs an access key. `vswitchctl ui`
prints a link that contains the key. The key is not a cookie, because a browser would also send a cookie with
forged requests.
"""

import asyncio
import re
import secrets
from collections.abc import AsyncIterator

import httpx
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response, StreamingResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from vswitchctl.errors import Unreachable
from vswitchctl.model.views.api_requests import MAYBE_CHANGED, stores_change
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.web_ui.files import Page

FORWARDED_REQUEST_HEADERS = (
    "accept",
    "content-type",
    "idempotency-key",
    "if-match",
    "if-none-match",
    "last-event-id",
)
"""The HTTP request headers that the proxy forwards from the browser to the daemon.

Authorization is not forwarded, because the proxy authenticates with the CLI's credentials.
"""

FORWARDED_RESPONSE_HEADERS = (
    "content-type",
    "etag",
    "link",
    "location",
    "retry-after",
    "unreachable-hosts",
    "absent-hosts",
)


ONE_TIME_CODE_PATH = "/open/"
"""The URL path at which a browser exchanges a one-time code for the web UI's access key.

This exchange keeps the key out of the browser's command line, which all local users can read.
"""


def local_page(daemon: httpx.AsyncClient, key: str, code: str = "") -> ASGIApp:
    """Create an ASGI app that serves the web UI and forwards API requests to `daemon`.

    Each API request must send `key` as its bearer token. If `code` is set, a browser can use it once to
    obtain the key.
    """
    return Page(_Relay(daemon, key, code))


class _Relay:
    def __init__(self, daemon: httpx.AsyncClient, key: str, code: str) -> None:
        self._daemon = daemon
        self._key = key
        self._code = code
        self._expected = f"Bearer {key}".encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            raise TypeError(f"unsupported ASGI scope: {scope['type']}")
        response = await self._handle_request(Request(scope, receive))
        await response(scope, receive, send)

    async def _handle_request(self, request: Request) -> Response:
        if self._code and secrets.compare_digest(
            request.url.path.encode(), f"{ONE_TIME_CODE_PATH}{self._code}".encode()
        ):
            self._code = ""
            return RedirectResponse(f"/ui/#key={self._key}", 303, {"Cache-Control": "no-store"})
        authorization = request.headers.get("authorization", "").encode()
        if not secrets.compare_digest(authorization, self._expected):
            return _problem_response(
                401,
                "the request has no valid access key for the web UI",
                "open the link that 'vswitchctl ui' printed",
            )
        if not request.url.path.startswith("/api/"):
            return _problem_response(404, "this URL does not exist", "open the web UI at the path /ui/")
        forwarded_request = self._daemon.build_request(
            request.method,
            httpx.URL(path=request.url.path, query=request.url.query.encode()),
            headers=look_up_each(request.headers, FORWARDED_REQUEST_HEADERS),
            content=await request.body(),
        )
        return await self._forward(forwarded_request, request)

    async def _forward(self, forwarded: httpx.Request, request: Request) -> Response:
        try:
            response = await self._send(forwarded, request)
        except Unreachable as error:
            return _problem_response(503, error.message, error.remedy)
        except httpx.TransportError as error:
            reason = re.sub(r"\[Errno -?\d+\] ", "", str(error))
            was_sent = not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
            if was_sent and stores_change(request.method, request.url.path):
                reason = f"{reason.rstrip('.')}. {MAYBE_CHANGED}"
            return _problem_response(
                503, f"the daemon does not reply: {reason}", "start the daemon: sudo vswitchctl up"
            )
        if response is None:
            return Response()
        headers = look_up_each(response.headers, FORWARDED_RESPONSE_HEADERS)
        headers["Cache-Control"] = "no-store"
        return StreamingResponse(_stream_body(response), response.status_code, headers)

    async def _send(self, forwarded: httpx.Request, request: Request) -> httpx.Response | None:
        """Return the daemon's response, or None if the client leaves while it waits for a reading request.

        Closing the connection lets the daemon stop a long request, such as a verification.
        """
        sending = asyncio.ensure_future(self._daemon.send(forwarded, stream=True))
        if request.method != "GET":
            return await sending
        # The body has been read, so the only remaining message is the disconnect.
        leaving = asyncio.ensure_future(request.receive())
        try:
            await asyncio.wait((sending, leaving), return_when=asyncio.FIRST_COMPLETED)
            return sending.result() if sending.done() else None
        finally:
            sending.cancel()
            leaving.cancel()


async def _stream_body(answer: httpx.Response) -> AsyncIterator[bytes]:
    """Yield the body of the daemon's response in chunks.

    If the daemon disconnects, the body ends early, and the web UI then reconnects.
    """
    try:
        async for chunk in answer.aiter_bytes():
            yield chunk
    except httpx.TransportError:
        return
    finally:
        await answer.aclose()


def _problem_response(status: int, detail: str, remedy: str) -> Response:
    document = {"title": detail, "status": status, "detail": detail, "remedy": remedy}
    return JSONResponse(document, status, media_type="application/problem+json")
