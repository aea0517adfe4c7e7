"""Rate limits (token buckets), concurrency and size limits: they bound memory, threads and connections."""

from __future__ import annotations

import math
import time
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from ipaddress import IPv6Address, ip_address

from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from vswitchctl.model.views.tokens import Role
from vswitchctl.settings import Settings

BODY_MAX = 32 * 2**20
"""Bytes. A document of 10,000 namespaces with their sources takes about 3 MiB."""

VIEWER_BODY_MAX = 4 * 2**20
"""Bytes, for viewers, which may plan but not apply: one token may ask for many plans at once."""

UNREAD_MAX = 2 * BODY_MAX
"""Bytes of a refused body that are read and discarded; then the connection is closed."""

BODY_RATE = 50_000
"""Minimum rate of a request body in bytes a second, after its first seconds."""

PEERS_KEPT = 4096
"""Maximum number of token buckets. An evicted one was full, or its peer is one of very many."""

SITE_PREFIX = 64
"""RFC 7421: the holder of one IPv6 address has the /64 around it."""


@dataclass(frozen=True, slots=True)
class ApiLimits:
    """Timeouts of a request's steps in seconds, and limits of calls and connections.

    head: a request's head, from its first byte or the connection's beginning. body: before BODY_RATE counts.
    write: a client that reads nothing. connections: of one listener. rate, burst: calls a second and at once,
    of one token or peer. concurrent: calls of one token in progress.
    """

    head: float = 10.0
    body: float = 20.0
    write: float = 30.0
    connections: int = 256
    connections_per_peer: int = 64
    rate: float = 50.0
    burst: int = 200
    concurrent: int = 32


def limits_of(settings: Settings) -> ApiLimits:
    return ApiLimits(
        settings.api_head_seconds,
        settings.api_body_seconds,
        settings.api_write_seconds,
        settings.api_connections,
        settings.api_connections_per_peer,
        settings.api_rate,
        settings.api_burst,
        settings.api_concurrent,
    )


def site_of(address: str) -> str:
    """What counts as one peer: an IPv4 address, or the /64 of an IPv6 address."""
    found = ip_address(address.partition("%")[0])
    if not isinstance(found, IPv6Address):
        return str(found)
    return str(found.ipv4_mapped or IPv6Address(int(found) >> SITE_PREFIX << SITE_PREFIX))


class Buckets:
    """Rate limiter: token buckets by key, of `burst` calls, refilled at `rate` a second. For one thread."""

    def __init__(self, rate: float, burst: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.rate = rate
        self.burst = burst
        self._clock = clock
        self._known: OrderedDict[str, tuple[float, float]] = OrderedDict()

    def take(self, key: str) -> float:
        """0.0 where the call may go on, else the seconds until the next may."""
        now = self._clock()
        left, then = self._known.pop(key, (float(self.burst), now))
        left = min(float(self.burst), left + (now - then) * self.rate)
        allowed = left >= 1
        left -= 1 if allowed else 0
        self._known[key] = left, now
        if len(self._known) > PEERS_KEPT:
            self._known.popitem(last=False)
        return 0.0 if allowed else (1 - left) / self.rate

    @property
    def policy(self) -> str:
        """Of the header RateLimit-Policy (draft-ietf-httpapi-ratelimit-headers): quota and window."""
        return f'"calls";q={self.burst};w={max(1, math.ceil(self.burst / self.rate))}'


class Slots:
    """Concurrency limiter: what each key holds, of a maximum of `each`. For one thread."""

    def __init__(self, each: int) -> None:
        self._each = each
        self._held: Counter[str] = Counter()

    def free(self, key: str) -> bool:
        return self._held[key] < self._each

    @contextmanager
    def held(self, key: str) -> Iterator[None]:
        self._held[key] += 1
        try:
            yield
        finally:
            self._held[key] -= 1
            if not self._held[key]:
                del self._held[key]


class BodyLimit:
    """ASGI middleware behind the guard: reading more than `limit` bytes of a body ends in 413."""

    def __init__(self, app: ASGIApp, limit: int = BODY_MAX) -> None:
        self._app = app
        self._limit = limit

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        headers = Headers(scope=scope)
        declared = headers.get("content-length", "")
        taken = int(declared) if declared.isdigit() else 0
        caller = scope["state"]["caller"]
        limit = min(self._limit, VIEWER_BODY_MAX) if caller.role is Role.VIEWER else self._limit
        received = 0

        async def limited() -> Message:
            nonlocal received
            if taken > limit:
                raise _too_large(limit, headers)
            message = await receive()
            received += len(message.get("body", b""))
            if received > limit:
                raise _too_large(limit, headers)
            return message

        await self._app(scope, limited, send)


def _too_large(limit: int, request: Headers) -> HTTPException:
    detail = f"the request body is longer than {limit} bytes"
    return HTTPException(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, detail, unread(request))


def unread(request: Headers) -> dict[str, str]:
    """Headers of an answer that leaves the body of its request unread.

    A body in transit is still received and discarded: closing the connection would make the kernel send a
    reset, and lose the answer (RFC 9112 section 9.6). After `Expect` no body follows, so the connection ends.
    """
    return {"Connection": "close"} if "expect" in request else {}
