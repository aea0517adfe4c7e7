"""Query the upstream DNS resolvers with failover, and choose the reply for the client.

The resolvers are always tried in the configured order, because often only the first resolver knows internal
names.

If a later resolver replies NXDOMAIN, the relay still gives each earlier one up to 5 seconds. A resolver that
has been silent that long gets only 0.1 seconds during the next 30 seconds. If none replies within 10 seconds,
the relay returns SERVFAIL.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from vswitchctl.drivers.dnsmasq.dns_queries import has_records, is_failure

HEAD_START: Final = 1.0
"""A resolver has this many seconds to reply before the next resolver also gets the query."""

SHORT_HEAD_START: Final = 0.1
"""The seconds to wait for a DNS resolver that is known to be slow before trying the next one."""

RESOLVER_TIMEOUT: Final = 5.0
"""A resolver counts as unresponsive if it has not replied after this many seconds.

The C library uses the same timeout (resolv.conf(5)).
"""

QUERY_TIMEOUT: Final = 10.0
"""dnsmasq may forget a forwarded query after this many seconds (TIMEOUT in its src/config.h)."""

RECHECK_INTERVAL: Final = 30.0
"""A DNS resolver is remembered as slow or unresponsive for this many seconds."""

Ask = Callable[[bytes, str], Awaitable[bytes | None]]


@dataclass(slots=True)
class _Resolver:
    """An upstream DNS resolver, which can be temporarily marked as slow or unresponsive.

    The expiry times use the `time.monotonic` clock.
    """

    address: str
    slow_until: float = 0.0
    silent_until: float = 0.0

    @property
    def head_start(self) -> float:
        """Return how many seconds to wait for this resolver before querying the next resolver."""
        return SHORT_HEAD_START if time.monotonic() < self.slow_until else HEAD_START

    @property
    def timeout(self) -> float:
        """Return how many seconds to wait for this DNS resolver.

        The limit applies when another resolver has already sent a negative reply, such as NXDOMAIN.
        """
        return SHORT_HEAD_START if time.monotonic() < self.silent_until else RESOLVER_TIMEOUT

    async def ask(self, send: Ask, query: bytes) -> bytes | None:
        """Send a DNS query to the resolver, and return the reply.

        If the caller gives up because the reply takes too long, mark the resolver as slow or unresponsive.
        """
        started = time.monotonic()
        try:
            reply = await send(query, self.address)
        except asyncio.CancelledError:
            now = time.monotonic()
            if now - started >= HEAD_START:
                self.slow_until = now + RECHECK_INTERVAL
            if now - started >= RESOLVER_TIMEOUT:
                self.silent_until = now + RECHECK_INTERVAL
            raise
        if reply is not None:
            self.slow_until = self.silent_until = 0.0
        return reply


class Resolvers:
    """The upstream DNS resolvers of one network, queried over either UDP or TCP."""

    def __init__(self, send: Ask) -> None:
        self._send = send
        self._resolvers: dict[str, _Resolver] = {}

    async def resolve(self, query: bytes, addresses: Sequence[str]) -> bytes | None:
        """Resolve a DNS query with failover between the given resolvers. Return None if none replies."""
        self._resolvers = {
            address: self._resolvers.get(address) or _Resolver(address) for address in addresses
        }
        race = _Race()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(QUERY_TIMEOUT):
                    await self._run(race, query)
            return race.best_reply()
        finally:
            race.cancel()

    async def _run(self, race: _Race, query: bytes) -> None:
        """Query the DNS resolvers in priority order, until a reply is accepted or all of them fail."""
        # Start one resolver after another, and give each a head start over the next.
        deadlines = []
        for resolver in tuple(self._resolvers.values()):
            attempt = await race.start(resolver.ask(self._send, query))
            deadlines.append((attempt, time.monotonic() + resolver.timeout))
            await race.wait(attempt, resolver.head_start, stop_on=_is_conclusive)
            if race.has(_is_conclusive):
                break
        # Wait until any reply is conclusive, or until all attempts have ended.
        for attempt, _ in deadlines:
            await race.wait(attempt, seconds=None, stop_on=_is_conclusive)
        # Before accepting NXDOMAIN or an empty reply, wait for the resolvers with a higher priority.
        for attempt, deadline in deadlines:
            await race.wait(attempt, deadline - time.monotonic(), stop_on=has_records)
            reply = attempt.result() if attempt.done() else None
            if reply and _is_conclusive(reply):
                return


class _Race:
    """The concurrent attempts to resolve one DNS query, with one attempt for each resolver."""

    def __init__(self) -> None:
        self._attempts: list[asyncio.Future[bytes | None]] = []

    async def start(self, request: Awaitable[bytes | None]) -> asyncio.Future[bytes | None]:
        """Start a DNS query to one resolver in the background, and return the running task."""
        self._attempts.append(asyncio.ensure_future(request))
        await asyncio.sleep(0)  # Let the task begin before the caller starts to measure its time.
        return self._attempts[-1]

    async def wait(
        self, attempt: asyncio.Future[bytes | None], seconds: float | None, stop_on: Callable[[bytes], bool]
    ) -> None:
        """Wait until the given DNS query has finished, or until the timeout expires.

        Stop waiting early if any resolver sends a reply for which `stop_on(reply)` is true.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not (attempt.done() or self.has(stop_on)):
                    pending = [task for task in self._attempts if not task.done()]
                    await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)

    def has(self, condition: Callable[[bytes], bool]) -> bool:
        """Check whether `condition` is true for any DNS reply that has arrived so far."""
        return any(map(condition, self._replies()))

    def best_reply(self) -> bytes | None:
        """Return the best DNS reply so far, or None if no resolver has replied.

        A usable reply is preferred to a failure. Among equally good replies, the resolver that is listed
        first wins.
        """
        return min(self._replies(), key=is_failure, default=None)  # False sorts before True.

    def cancel(self) -> None:
        for attempt in self._attempts:
            attempt.cancel()

    def _replies(self) -> list[bytes]:
        results = [attempt.result() for attempt in self._attempts if attempt.done()]
        return [reply for reply in results if reply]


def _is_conclusive(reply: bytes) -> bool:
    return not is_failure(reply)


def host_resolvers(file: Path = Path("/etc/resolv.conf")) -> list[str]:
    """Return the resolvers of this host in order. The default is the host itself (resolv.conf(5))."""
    return listed_resolvers(file) or ["127.0.0.1"]


def listed_resolvers(file: Path) -> list[str]:
    """Return the servers in a file with the format of resolv.conf(5), which may be missing."""
    addresses = []
    for words in _read_lines(file):
        if len(words) > 1 and words[0] == "nameserver":
            with suppress(ValueError):  # Ignore an invalid nameserver address, as the C library does.
                addresses.append(str(ip_address(words[1])))
    return addresses


def host_search_domains(file: Path = Path("/etc/resolv.conf")) -> list[str]:
    """Return the search domains of this host. The last line that sets them counts (resolv.conf(5))."""
    domains = []
    for words in _read_lines(file):
        if words[:1] in (["search"], ["domain"]):
            domains = [word.lower().removesuffix(".") for word in words[1:]]
    return domains


def _read_lines(file: Path) -> list[list[str]]:
    try:
        return [line.split() for line in file.read_text(errors="replace").splitlines()]
    except OSError:
        return []
