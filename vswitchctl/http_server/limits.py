"""Rate, concurrency and size limits that bound the API's use of memory, threads and sockets.

A slow or greedy client must not block the daemon, so each step of a request has its own timeout. After a
grace period, a body must arrive at 50 kB per second. Connections are limited for each listener and each
client address, and count from the moment that they are accepted.
"""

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

MAX_BODY_BYTES = 32 * 2**20
"""The maximum size of a request body in bytes.

A topology document with 10,000 namespaces and their source locations needs about 3 MiB.
"""

MAX_VIEWER_BODY_BYTES = 4 * 2**20
"""The maximum size in bytes of a request body from a read-only user (viewer).

The limit is low, because a viewer can upload many topologies for dry runs at once.
"""

MAX_DISCARDED_BYTES = 2 * MAX_BODY_BYTES
"""The server discards at most this many bytes of a refused request body before it disconnects."""

MIN_BODY_RATE = 50_000
"""The minimum upload rate of a request body in bytes per second, after an initial grace period."""

MAX_BUCKETS = 4096
"""The maximum number of clients that a token bucket rate limiter tracks.

The least recently used bucket is evicted. Eviction is usually harmless, because an idle bucket is full.
"""

CLIENT_PREFIX_LENGTH = 64
"""The prefix length by which IPv6 clients are grouped for rate and connection limits.

A client with one IPv6 address usually controls the whole /64 (RFC 7421).
"""


@dataclass(frozen=True, slots=True)
class ApiLimits:
    """The timeouts, in seconds, and the request and connection limits of the API server.

    - `head` is the time allowed for the request headers, from their first byte or the start of the
      connection.
    - `body` is the grace period before the minimum upload rate applies.
    - `write` is the timeout for a client that has stopped reading.
    - `connections` is the maximum number of connections per listener.
    - `rate` and `burst` limit the requests per second of each token or client.
    - `concurrent` is the maximum number of running requests per token.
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
        head=settings.api_head_seconds,
        body=settings.api_body_seconds,
        write=settings.api_write_seconds,
        connections=settings.api_connections,
        connections_per_peer=settings.api_connections_per_peer,
        rate=settings.api_rate,
        burst=settings.api_burst,
        concurrent=settings.api_concurrent,
    )


def site_of(address: str) -> str:
    """Return the address that identifies a client for rate limits: its IPv4 address or its IPv6 /64."""
    client_ip = ip_address(address.partition("%")[0])
    if not isinstance(client_ip, IPv6Address):
        return str(client_ip)
    if client_ip.ipv4_mapped is not None:
        return str(client_ip.ipv4_mapped)
    host_bits = client_ip.max_prefixlen - CLIENT_PREFIX_LENGTH
    prefix = (int(client_ip) >> host_bits) << host_bits
    return str(IPv6Address(prefix))


class Buckets:
    """A rate limiter with one token bucket for each key. This class is not thread-safe.

    A bucket allows `burst` requests at once, and refills at `rate` requests per second.
    """

    def __init__(self, rate: float, burst: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.rate = rate
        self.burst = burst
        self._clock = clock
        # Each bucket is stored as its number of tokens and the time of its last update.
        self._known: OrderedDict[str, tuple[float, float]] = OrderedDict()

    def take(self, key: str) -> float:
        """Take one token from the key's bucket, and return 0.0 if the request is allowed.

        If the bucket is empty, return the number of seconds until the next token is available.
        """
        now = self._clock()
        tokens, updated_at = self._known.pop(key, (float(self.burst), now))
        tokens = min(float(self.burst), tokens + (now - updated_at) * self.rate)
        allowed = tokens >= 1
        if allowed:
            tokens -= 1
        self._known[key] = tokens, now
        if len(self._known) > MAX_BUCKETS:
            self._known.popitem(last=False)
        return 0.0 if allowed else (1 - tokens) / self.rate

    @property
    def policy(self) -> str:
        """Return the quota and the time window as the value of a RateLimit-Policy header.

        The format is defined in draft-ietf-httpapi-ratelimit-headers.
        """
        return f'"calls";q={self.burst};w={max(1, math.ceil(self.burst / self.rate))}'


class Slots:
    """Limits the concurrent requests or connections for each key, such as a client address.

    This class is not thread-safe.
    """

    def __init__(self, each: int) -> None:
        self._limit_per_key = each
        self._held: Counter[str] = Counter()

    def free(self, key: str) -> bool:
        """Return whether the key has a free slot."""
        return self._held[key] < self._limit_per_key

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
    """ASGI middleware that replies with status 413 if a request body exceeds `limit` bytes.

    This middleware must run after authentication, because viewers have a lower limit.
    """

    def __init__(self, app: ASGIApp, limit: int = MAX_BODY_BYTES) -> None:
        self._app = app
        self._limit = limit

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        headers = Headers(scope=scope)
        declared = headers.get("content-length", "")
        declared_length = int(declared) if declared.isdigit() else 0
        caller = scope["state"]["caller"]
        limit = min(self._limit, MAX_VIEWER_BODY_BYTES) if caller.role is Role.VIEWER else self._limit
        received = 0

        async def limited() -> Message:
            nonlocal received
            if declared_length > limit:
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
    """Return the extra headers for a reply that is sent without reading the request body.

    Close the connection only if the client sent `Expect` and is holding back the body. Closing during an
    upload would cause a TCP reset and lose the reply (RFC 9112 section 9.6).
    """
    return {"Connection": "close"} if "expect" in request else {}
