"""Relay DNS queries from a dnsmasq in a network namespace to the upstream resolvers.

A resolver sees the host's address as the source, and may allow updates or zone transfers from that address.
The relay therefore forwards only ordinary queries (`dns_queries.py`).

The namespace has no route to the host, so the keeper listens inside it and relays each query from the host's
namespace. From there, it also reaches a resolver on loopback. It checks every message, even within a TCP
connection.
"""

import asyncio
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from vswitchctl.drivers.dnsmasq.dns_queries import (
    CACHED_COST,
    NXDOMAIN,
    REFUSED,
    SERVFAIL,
    QueryLimit,
    error_reply,
    is_request,
    names_in_question,
    refusal_code,
)
from vswitchctl.drivers.dnsmasq.dns_records import alias_targets, with_zero_ttls
from vswitchctl.drivers.dnsmasq.dns_resolvers import Resolvers, host_resolvers
from vswitchctl.drivers.dnsmasq.dns_transport import (
    TCP_TIMEOUT,
    ask_by_tcp,
    ask_by_udp,
    read_message,
    write_message,
)
from vswitchctl.drivers.dnsmasq.instance import RESOLVERS, Instance
from vswitchctl.drivers.dnsmasq.private_names import PrivateNames, is_on_this_host, upstream_resolvers
from vswitchctl.drivers.dnsmasq.reply_cache import ReplyCache
from vswitchctl.drivers.dnsmasq.resolver_watch import ResolverWatch
from vswitchctl.drivers.netns import NETNS_DIR, enter
from vswitchctl.drivers.socket_buffers import set_buffer
lazy from vswitchctl.drivers.dnsmasq.name_learner import NameLearner

FindLearner = Callable[[], "NameLearner | None"]

ADDRESS: Final = ("127.0.0.1", 5353)
"""The relay listens on this address for the queries that dnsmasq cannot resolve itself.

`features/dhcp/compile_dnsmasq.py` configures the same address in dnsmasq.
"""

MAX_PENDING_QUERIES: Final = 1024
"""If this many queries of one network are waiting for a reply, the relay drops further queries."""

RECEIVE_BUFFER: Final = 1 << 20
"""The size of the UDP socket's buffer, which holds `MAX_PENDING_QUERIES` while the keeper is busy."""


class _Servers(NamedTuple):
    """The resolvers of a network for one transport protocol, UDP or TCP.

    `usual` gets the ordinary queries. `off_host` excludes any resolver on this host, and gets the queries
    that concern the host's private names.
    """

    usual: Resolvers
    off_host: Resolvers


class Relay(asyncio.DatagramProtocol):
    """A DNS relay that forwards the queries from one namespace to the upstream resolvers."""

    def __init__(
        self,
        directory: Path,
        sockets: tuple[socket.socket, socket.socket],
        limit: QueryLimit,
        find_learner: FindLearner,
        private_names: PrivateNames,
    ) -> None:
        self._instance = Instance(directory)
        self._private_names = private_names
        self._cache = ReplyCache()
        self._find_learner = find_learner
        self._limit = limit
        self._resolvers_file = directory / RESOLVERS
        self._udp = _Servers(Resolvers(ask_by_udp), Resolvers(ask_by_udp))
        self._tcp = _Servers(Resolvers(ask_by_tcp), Resolvers(ask_by_tcp))
        self._watch = ResolverWatch(self._instance, self._ask_for_watch)
        self._namespace = NETNS_DIR / directory.name
        self._identity = _read_namespace_id(self._namespace)
        self._sockets = sockets
        self._queries: set[asyncio.Task[None]] = set()
        self._transport: asyncio.DatagramTransport | None = None
        self._server: asyncio.Server | None = None

    @classmethod
    async def open(
        cls, directory: Path, limit: QueryLimit, find_learner: FindLearner, private_names: PrivateNames
    ) -> Self:
        """Start the DNS relay for one dnsmasq instance.

        `directory` is the instance's configuration directory, which is named after its network namespace.
        Raises UserError or OSError if the sockets cannot be opened.
        """
        with ThreadPoolExecutor(1) as thread:
            sockets = thread.submit(_bind_sockets, directory.name).result()
        relay = cls(directory, sockets, limit, find_learner, private_names)
        loop = asyncio.get_running_loop()
        udp_socket, tcp_socket = sockets
        relay._transport, _ = await loop.create_datagram_endpoint(lambda: relay, sock=udp_socket)
        relay._server = await asyncio.start_server(relay._serve_connection, sock=tcp_socket)
        return relay

    @property
    def outdated(self) -> bool:
        """Return whether the namespace has been deleted or replaced since the relay was opened."""
        return _read_namespace_id(self._namespace) != self._identity

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()
        if self._server is not None:
            self._server.close()
        for query in self._queries:
            query.cancel()
        self._watch.stop()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Handle a UDP query from dnsmasq: answer it in a background task."""
        if not is_request(data) or self._transport is None:
            return
        if len(self._queries) < MAX_PENDING_QUERIES:
            query = asyncio.ensure_future(self._ask(data, addr))
            self._queries.add(query)
            query.add_done_callback(self._queries.discard)

    async def _answer(self, request: bytes, servers: _Servers) -> bytes:
        """Return the reply to a request. If an ACL lists the name, the switch first learns its addresses."""
        code = refusal_code(request)
        if code is not None:
            return error_reply(request, code)
        asked = names_in_question(request)
        learner = self._find_learner()
        if learner is not None and all(map(learner.refuses, asked)):
            return error_reply(request, REFUSED)
        configured = self._resolvers_file.read_text().split()
        rules = learner.rules if learner else None
        self._cache.follow((rules, configured))  # This empties the cache if either value has changed.
        # The relay caches only in networks whose ACLs list DNS names. Elsewhere, dnsmasq has the cache.
        has_name_rules = rules is not None and bool(rules.patterns)
        is_udp = servers is self._udp
        uses_cache = has_name_rules and is_udp
        reply = self._cache.find(request) if uses_cache else None
        cost = CACHED_COST if reply else 1.0
        if not self._limit.allows_query(cost):
            self._instance.report_refused_queries()
            return error_reply(request, REFUSED)
        if reply is None:
            reply = await self._resolve(request, configured, servers)
            self._watch.note(reply)
            reply = reply or server_failure(request)
            if uses_cache:
                self._cache.add(request, reply)
        await self._learn(asked, reply, cost)
        return self._protect_own_names(reply)

    async def _ask_for_watch(self, query: bytes) -> bytes | None:
        configured: list[str] = []
        with suppress(OSError):  # The service may be about to be removed.
            configured = self._resolvers_file.read_text().split()
        return (
            await self._resolve(query, configured, self._udp) if configured else error_reply(query, REFUSED)
        )

    def _protect_own_names(self, reply: bytes) -> bytes:
        """Keep a reply out of all caches if a public alias in it leads to one of the network's own names.

        dnsmasq and its clients would store the public answer under that name, and prefer it to the record.
        """
        try:
            targets = alias_targets(reply)
        except ValueError:  # A reply that was cut short must arrive, so that the client changes to TCP.
            return reply
        if targets and self._instance.resolves_any(targets):
            return with_zero_ttls(reply)
        return reply

    async def _resolve(self, query: bytes, configured: list[str], servers: _Servers) -> bytes | None:
        """Ask the resolvers, but skip one on the host itself for the names that only the host may know."""
        addresses = []
        for text in configured:
            addresses += host_resolvers() if text == "host" else [text]
        remote = [address for address in addresses if not is_on_this_host(address)]
        if remote == addresses:  # No resolver runs on this host.
            return await servers.usual.resolve(query, addresses)
        if not self._private_names.is_asked_for(query):
            reply = await servers.usual.resolve(query, addresses)
            if reply is None or not self._private_names.are_revealed_by(reply):
                return reply
        # The query or its reply concerns a private name of the host, so only other resolvers may answer.
        if "host" in configured:
            remote += [address for address in upstream_resolvers() if not is_on_this_host(address)]
        if not remote:
            return error_reply(query, NXDOMAIN)
        return await servers.off_host.resolve(query, remote)

    async def _learn(self, asked: list[str], reply: bytes, cost: float) -> None:
        """Let the switch allow the addresses in a reply, if an ACL lists one of the names in the query."""
        learner = self._find_learner()
        if learner is None:
            return
        names: set[str] = set()
        for name in asked:
            names.update(learner.find_names(name))
        if names:
            self._limit.charge(reply, cost)
            question_name = asked[0]
            await learner.learn(question_name, reply, names)

    async def _ask(self, query: bytes, client: Any) -> None:
        reply = await self._answer(query, self._udp)
        if self._transport is not None:
            self._transport.sendto(reply, client)

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Reply to each DNS query on a TCP connection from dnsmasq.

        The relay needs no connection limit, because dnsmasq limits how many connections it opens.
        """
        with closing(writer):
            try:
                while True:
                    request = await read_message(reader)
                    if not is_request(request):
                        return
                    reply = await self._answer(request, self._tcp)
                    write_message(writer, reply)
                    await asyncio.wait_for(writer.drain(), TCP_TIMEOUT)
            except OSError, EOFError:  # Stop if dnsmasq disconnects or the connection times out.
                return


def server_failure(query: bytes) -> bytes:
    """Return a SERVFAIL reply (RFC 1035 section 4.1.1), so that the client need not wait for a timeout."""
    return error_reply(query, SERVFAIL)


def _bind_sockets(namespace: str) -> tuple[socket.socket, socket.socket]:
    """Enter a namespace, and bind the relay's UDP and TCP sockets.

    Call this function in a temporary thread, because the thread stays in the namespace.
    """
    enter(namespace)
    udp_socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    tcp_socket = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    tcp_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    set_buffer(udp_socket, socket.SO_RCVBUF, RECEIVE_BUFFER)
    for listener in (udp_socket, tcp_socket):
        listener.bind(ADDRESS)
    return udp_socket, tcp_socket


def _read_namespace_id(namespace: Path) -> tuple[int, int]:
    """Return the device and inode numbers that identify a namespace, or (0, 0) if it does not exist."""
    try:
        status = namespace.stat()
    except FileNotFoundError:
        return 0, 0
    return status.st_dev, status.st_ino
