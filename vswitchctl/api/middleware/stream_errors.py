"""Tell the client of a stream of NDJSON why it ends, since its status has already been sent."""

from pydantic_core import to_json
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from vswitchctl.api.problems import problem_of, unexpected_problem
from vswitchctl.errors import VswitchctlError


class ReportStreamErrors:
    """ASGI middleware that appends a problem document to a stream that has failed.

    The exception reaches the server, which logs it and closes the connection. A client that ignores the
    document therefore still sees that the reply is incomplete.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_streaming = False

        async def send_and_watch(message: Message) -> None:
            nonlocal is_streaming
            if message["type"] == "http.response.start":
                is_streaming = Headers(scope=message).get("content-type") == "application/x-ndjson"
            elif not message.get("more_body"):
                is_streaming = False
            await send(message)

        try:
            await self._app(scope, receive, send_and_watch)
        except Exception as error:
            if is_streaming:
                # Starlette wraps an error that has a handler in a RuntimeError once the reply has begun.
                cause = error.__cause__
                if isinstance(cause, VswitchctlError):
                    problem = problem_of(cause)
                else:
                    problem = unexpected_problem(Request(scope), error)
                await send(
                    {"type": "http.response.body", "body": to_json(problem) + b"\n", "more_body": True}
                )
            raise
