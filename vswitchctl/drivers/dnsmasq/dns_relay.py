"""Relays the DNS queries of one dnsmasq to resolvers, from its namespace to the host's namespace.

A resolver sees the host's address as the source, and may allow updates or zone transfers from that address.
The relay therefore forwards only ordinary queries (`dns_queries.py`).
"""

from __future__ import annotations

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any, Final, Self

from vswitchctl.drivers.dnsmasq.dns_queries import (
    REFUSED,
    SERVFAIL,
    QueryLimit,
    error_reply,
    is_request,
    refusal_code,
)
from vswitchctl.drivers.dnsmasq.dns_resolvers import Resolvers, host_resolvers
from vswitchctl.drivers.dnsmasq.dns_transport import (
    TCP_TIMEOUT,
    ask_by_tcp,
    ask_by_udp,
    read_message,
    write_message,
)
from vswitchctl.drivers.dnsmasq.instance import RESOLVERS
from vswitchctl.drivers.netns import NETNS_DIR, enter

ADDRESS: Final = ("127.0.0.1", 5353)
"""dnsmasq sends queries for unknown names here. See `features/dhcp/compile_dnsmasq.py`."""

MAX_PENDING_QUERIES: Final = 1024
"""If this many queries of one network are waiting for a reply, the relay drops further queries."""


class Relay(asyncio.DatagramProtocol):
    """The relay of one namespace, from `open` to `close`."""

    def __init__(
        self, directory: Path, sockets: tuple[socket.socket, socket.socket], limit: QueryLimit
    ) -> None:
        self._limit = limit
        self._resolvers = directory / RESOLVERS
        self._udp, self._tcp = Resolvers(ask_by_udp), Resolvers(ask_by_tcp)
        self._namespace = NETNS_DIR / directory.name
        self._identity = _identity(self._namespace)
        self._sockets = sockets
        self._queries: set[asyncio.Task[None]] = set()
        self._transport: asyncio.DatagramTransport | None = None
        self._server: asyncio.Server | None = None

    @classmethod
    async def open(cls, directory: Path, limit: QueryLimit) -> Self:
        """Listen inside the namespace with the directory's name. Raises UserError, OSError."""
        with ThreadPoolExecutor(1) as thread:
            sockets = thread.submit(_listen, directory.name).result()
        relay = cls(directory, sockets, limit)
        loop = asyncio.get_running_loop()
        relay._transport, _ = await loop.create_datagram_endpoint(lambda: relay, sock=sockets[0])
        relay._server = await asyncio.start_server(relay._serve_connection, sock=sockets[1])
        return relay

    @property
    def outdated(self) -> bool:
        """Whether the namespace is another one now."""
        return _identity(self._namespace) != self._identity

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()
        if self._server is not None:
            self._server.close()
        for query in self._queries:
            query.cancel()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Refuse a query, or start to resolve it."""
        if not is_request(data) or self._transport is None:
            return
        if refusal := self._refusal(data):
            self._transport.sendto(refusal, addr)
        elif len(self._queries) < MAX_PENDING_QUERIES:
            query = asyncio.ensure_future(self._ask(data, addr))
            self._queries.add(query)
            query.add_done_callback(self._queries.discard)

    def _refusal(self, request: bytes) -> bytes | None:
        """Return the reply that refuses a request, or None if the request may be passed on."""
        code = refusal_code(request)
        if code is None and self._limit.allows_query():
            return None
        return error_reply(request, code or REFUSED)

    def _addresses(self) -> list[str]:
        return [
            address
            for text in self._resolvers.read_text().split()
            for address in (host_resolvers() if text == "host" else [text])
        ]

    async def _ask(self, query: bytes, client: Any) -> None:
        reply = await self._udp.resolve(query, self._addresses())
        if self._transport is not None:
            self._transport.sendto(reply or server_failure(query), client)

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Check and answer each query of a TCP connection. dnsmasq limits the number of its connections."""
        with closing(writer):
            try:
                while is_request(request := await read_message(reader)):
                    write_message(writer, self._refusal(request) or await self._ask_by_tcp(request))
                    await asyncio.wait_for(writer.drain(), TCP_TIMEOUT)
            except (OSError, EOFError):  # dnsmasq has closed the connection, or the connection is idle.
                return

    async def _ask_by_tcp(self, query: bytes) -> bytes:
        return await self._tcp.resolve(query, self._addresses()) or server_failure(query)


def server_failure(query: bytes) -> bytes:
    """The answer SERVFAIL to a query: RFC 1035 section 4.1.1. So clients need not wait for none."""
    return error_reply(query, SERVFAIL)


def _listen(namespace: str) -> tuple[socket.socket, socket.socket]:
    """Open sockets in a namespace, in a thread of their own."""
    enter(namespace)
    datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    streams = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    streams.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    for one in (datagrams, streams):
        one.bind(ADDRESS)
    return datagrams, streams


def _identity(namespace: Path) -> tuple[int, int]:
    """What tells a namespace from a later one of its name."""
    try:
        found = namespace.stat()
    except FileNotFoundError:
        return 0, 0
    return found.st_dev, found.st_ino
