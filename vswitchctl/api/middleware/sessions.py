"""Close the connections of running requests when their API token expires or is revoked."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import contextmanager

from starlette.types import Message, Send

from vswitchctl.http_server.peer import Peer
from vswitchctl.model.views.tokens import Caller
from vswitchctl.pki.tokens import TokenService


class Sessions:
    """Tracks the running requests of each API token.

    Only the method `_changed` is thread-safe. Call all other methods from the asyncio event loop.
    """

    def __init__(self, tokens: TokenService) -> None:
        self._tokens = tokens
        self._open: dict[str, list[Peer]] = {}
        self._loop = asyncio.get_running_loop()
        tokens.watch(self._changed)

    @contextmanager
    def entered(self, caller: Caller, peer: Peer) -> Iterator[None]:
        """Track a running request, so that it is aborted if its token expires or is revoked."""
        if not caller.token:
            yield
            return
        peers = self._open.setdefault(caller.token, [])
        peers.append(peer)
        remaining = None if caller.expires is None else max(0.0, caller.expires - time.time())
        expiry_timer = self._loop.call_later(remaining, peer.abort) if remaining is not None else None
        try:
            yield
        finally:
            if expiry_timer is not None:
                expiry_timer.cancel()
            peers.remove(peer)
            if not peers:
                self._open.pop(caller.token, None)

    def rechecking(self, send: Send, caller: Caller, peer: Peer) -> Send:
        """Return a `send` that checks the token again before each piece of a streamed reply.

        The expiry timer alone is not enough, because it fires late if the system clock is set forward.
        """

        async def checked(message: Message) -> None:
            if message.get("more_body") and not self._tokens.valid(caller.token):
                peer.abort()
            await send(message)

        return checked if caller.token else send

    def _changed(self) -> None:
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._abort_invalid_sessions)

    def _abort_invalid_sessions(self) -> None:
        for token in [token for token in self._open if not self._tokens.valid(token)]:
            for peer in self._open[token]:
                # Use separate callbacks, so that the other connections close even if one abort fails.
                self._loop.call_soon(peer.abort)
