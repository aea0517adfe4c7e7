"""Support HEAD on every GET route, with the same headers and no body (RFC 9110 section 9.3.2)."""

from starlette.types import ASGIApp, Message, Receive, Scope, Send


class HeadAsGet:
    """ASGI middleware that runs a HEAD request as a GET request and sends only the headers.

    It must run before any code that checks the request method.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["method"] != "HEAD":
            await self._app(scope, receive, send)
            return
        headers_sent = False

        async def send_headers_only(message: Message) -> None:
            nonlocal headers_sent
            if not headers_sent:
                await send(message)
            if message["type"] == "http.response.start":
                headers_sent = True
                await send({"type": "http.response.body", "body": b""})

        async def receive_until_headers_sent() -> Message:
            # A simulated disconnect ends a route that would otherwise stream forever.
            return {"type": "http.disconnect"} if headers_sent else await receive()

        await self._app({**scope, "method": "GET"}, receive_until_headers_sent, send_headers_only)
