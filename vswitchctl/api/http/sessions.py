"""Open calls by API token: the connection is cut when the token expires or is revoked."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from contextlib import contextmanager

from vswitchctl.api.http.peer import Peer
from vswitchctl.model.views.tokens import Caller
from vswitchctl.pki.tokens import TokenService


class Sessions:
    """For the event loop's thread, but for `_changed`, which any thread calls."""

    def __init__(self, tokens: TokenService) -> None:
        self._tokens = tokens
        self._open: dict[str, list[Peer]] = {}
        self._loop = asyncio.get_running_loop()
        tokens.watch(self._changed)

    @contextmanager
    def entered(self, caller: Caller, peer: Peer) -> Iterator[None]:
        """Register a call while it runs."""
        if not caller.token:
            yield
            return
        peers = self._open.setdefault(caller.token, [])
        peers.append(peer)
        left = None if caller.expires is None else max(0.0, caller.expires - time.time())
        end = self._loop.call_later(left, peer.abort) if left is not None else None
        try:
            yield
        finally:
            if end is not None:
                end.cancel()
            peers.remove(peer)
            if not peers:
                self._open.pop(caller.token, None)

    def _changed(self) -> None:
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._sweep)

    def _sweep(self) -> None:
        for token in [token for token in self._open if not self._tokens.valid(token)]:
            for peer in list(self._open[token]):
                peer.abort()
