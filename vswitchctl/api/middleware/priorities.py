"""Decide which requests give way to the network's work, and hold their replies back meanwhile."""

import asyncio
from collections.abc import Collection

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from vswitchctl.api.roles import Call
from vswitchctl.model.views.api_requests import READER_HEADER
from vswitchctl.model.views.tokens import Caller
from vswitchctl.runtime.priority import LINGER_SECONDS, must_give_way, reading, urgent


class Priorities:
    """ASGI middleware that makes a request a reader or urgent (see `runtime/priority.py`).

    A reader also stops before each part of its reply, which holds back the rest of a stream and its client's
    next request. `urgent_paths` are urgent if another daemon requests them for itself.
    """

    def __init__(self, app: ASGIApp, urgent_paths: Collection[str]) -> None:
        self._app = app
        self._urgent_paths = urgent_paths

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["state"]["call"] is None:
            await self._app(scope, receive, send)
            return
        caller: Caller = scope["state"]["caller"]
        call: Call = scope["state"]["call"]

        async def send_after_urgent_work(message: Message) -> None:
            while must_give_way():  # noqa: ASYNC110  # A waiting thread would be missing for a write.
                await asyncio.sleep(LINGER_SECONDS)
            await send(message)

        if _is_reader(caller, call, Headers(scope=scope)):
            with reading():
                await self._app(scope, receive, send_after_urgent_work)
        elif caller.host and caller.origin is None and call.path in self._urgent_paths:
            with urgent():
                await self._app(scope, receive, send)
        else:
            await self._app(scope, receive, send)


def _is_reader(caller: Caller, call: Call, headers: Headers) -> bool:
    """Another daemon says whether it asks for a reader, since a write or a failover also reads from it."""
    return call.gives_way and (not caller.host or READER_HEADER in headers)
