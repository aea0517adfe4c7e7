"""The process that stands between the hosts outside the Raft cluster and a member's OVSDB relay.

It ends TLS, learns the host's name from its certificate, and checks each write with `report_rules.py`. It
runs apart from the daemon, so that hosts can report while the daemon is stopped.

The relay's replies pass unread, because they can be large. The filter therefore cannot put a reply of its own
between two of them. It sends the relay an `echo` request with the client's ID instead, whose parameters the
relay returns as the result (RFC 7047 section 4.1.11), after any pending update of the client's monitors
(ovsdb_jsonrpc_session_send in ovsdb/jsonrpc-server.c).
"""

import asyncio
import json
import logging
import os
import re
import socket
import ssl
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.database_guard.report_rules import (
    PERMISSION_ERROR,
    Refused,
    Row,
    check_quotas,
    confine,
    is_read_only,
)
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.syscalls import pidfd_open
from vswitchctl.runtime import logs
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger("vswitchctl.report_filter")

PASSED_METHODS: Final = frozenset(
    {"echo", "cancel", "list_dbs", "get_schema", "get_server_id", "set_db_change_aware"}
    | {"monitor", "monitor_cond", "monitor_cond_since", "monitor_cond_change", "monitor_cancel"}
)
"""The methods that change nothing (RFC 7047 section 4.1, and ovsdb-server(7))."""

MAX_MESSAGE_BYTES = 16 << 20
MAX_STRING_BYTES = 1 << 18
MAX_WAITING_WRITES: Final = 32
READ_BYTES: Final = 1 << 18
HANDSHAKE_TIMEOUT: Final = scaled(10.0)

WRITE_TIMEOUT: Final = scaled(30.0)
"""The next write of a host waits at most this many seconds for its previous write."""

KEEPALIVE: Final = {socket.TCP_KEEPIDLE: 60, socket.TCP_KEEPINTVL: 10, socket.TCP_KEEPCNT: 6}
"""The connection of a host that has vanished is closed after two minutes."""

_UP_TO_NEXT_BRACE: Final = re.compile(rb'[^"{}]*(?:"[^"\\]*(?:\\.[^"\\]*)*"[^"{}]*)*([{}]?)', re.DOTALL)
"""Skips whole strings and other text, and captures the next brace."""


async def read_messages(reader: asyncio.StreamReader) -> AsyncIterator[dict[str, Any]]:
    """Yield the JSON objects of a stream. Raises ValueError if one is invalid or too large."""
    buffer = bytearray()
    position = 0
    depth = 0
    while data := await reader.read(READ_BYTES):
        buffer += data
        while token := _UP_TO_NEXT_BRACE.match(buffer, position):
            position = token.end()
            brace = token[1]
            if not brace:  # The buffer ends here, or continues with an unfinished string.
                break
            depth += 1 if brace == b"{" else -1
            if depth <= 0:
                yield json.loads(buffer[:position])
                del buffer[:position]
                position = 0
        unfinished_string_bytes = len(buffer) - position
        if len(buffer) > MAX_MESSAGE_BYTES or unfinished_string_bytes > MAX_STRING_BYTES:
            raise ValueError("a message or one of its strings is too long")


def _encode(message: object) -> bytes:
    """Serialize a parsed message, so that the relay receives exactly the values that the filter checked."""
    return json.dumps(message, separators=(",", ":"), allow_nan=False).encode()


class _WriteConnection:
    """A connection to the relay on which the filter runs one write of a host."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._replies = read_messages(reader)
        self._writer = writer

    async def transact(self, operations: Sequence[object]) -> list[Any]:
        """Return the results of a transaction. Raises ConnectionError if its outcome is unknown."""
        self._writer.write(_encode({"id": 0, "method": "transact", "params": [DATABASE, *operations]}))
        reply: dict[str, Any] = await anext(self._replies, {})
        if not isinstance(reply.get("result"), list):
            raise ConnectionError(f"the relay did not run a transaction: {reply.get('error')}")
        return list(reply["result"])

    async def select(self, table: str, where: list[list[str]], columns: Sequence[str]) -> list[Row]:
        result, *_ = await self.transact(
            [{"op": "select", "table": table, "where": where, "columns": columns}]
        )
        if "rows" not in result:
            raise ConnectionError(f"the relay did not read table {table}: {result}")
        return list(result["rows"])

    def close(self) -> None:
        self._writer.close()


class _Session:
    """The connection of one host, and its counterpart to the relay."""

    def __init__(
        self, host: str, relay_socket: str, turn: asyncio.Lock, to_relay: asyncio.StreamWriter
    ) -> None:
        self._host = host
        self._relay_socket = relay_socket
        self._turn = turn
        self._to_relay = to_relay
        self.writes = set[asyncio.Task[None]]()

    async def forward_requests(self, from_host: asyncio.StreamReader) -> None:
        async for message in read_messages(from_host):
            method = str(message.get("method"))
            params = message.get("params")
            if method == "transact" and isinstance(params, list) and not is_read_only(params[1:]):
                if len(self.writes) >= MAX_WAITING_WRITES:
                    raise ValueError(f"more than {MAX_WAITING_WRITES} writes are waiting")
                # The host's probes must get replies while its write waits.
                task = asyncio.create_task(self._answer_write(message.get("id"), params))
                self.writes.add(task)
                task.add_done_callback(self.writes.discard)
                continue
            # A message without a method is a reply. A forbidden request is given an unknown method, so that
            # the relay answers it with an error.
            passes = "method" not in message or method == "transact" or method in PASSED_METHODS
            self._to_relay.write(_encode(message if passes else {**message, "method": "refused"}))
            await self._to_relay.drain()

    async def _answer_write(self, request_id: object, params: list[Any]) -> None:
        database, *operations = params
        try:
            try:
                if database != DATABASE:
                    raise Refused(PERMISSION_ERROR, f"only database {DATABASE} can be written")
                results = await self._write(operations)
            except Refused as refusal:
                error, details = refusal.args
                LOG.debug("refused a write of host %s: %s", self._host, details)
                not_attempted = [None] * (len(operations) - 1)
                results = [{"error": error, "details": details}, *not_attempted]
            # The relay echoes the results to the host, which takes them for the reply to its write.
            self._to_relay.write(_encode({"id": request_id, "method": "echo", "params": results}))
        # The host must not take a write with an unknown outcome for a failed one, so it is disconnected.
        except (OSError, ValueError) as error:
            LOG.warning("a write of host %s got no result: %s", self._host, str(error) or "it timed out")
            self._to_relay.close()

    async def _write(self, operations: list[Any]) -> list[Any]:
        confined = confine(self._host, operations)
        # The writes of a host take turns, or all of them would pass the quotas before the first is stored.
        async with self._turn, asyncio.timeout(WRITE_TIMEOUT):
            if self._to_relay.is_closing():
                raise ConnectionError("the host has disconnected")
            with closing(_WriteConnection(*await asyncio.open_unix_connection(self._relay_socket))) as writer:
                await check_quotas(self._host, confined, writer.select)
                return await writer.transact(confined)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(READ_BYTES):
        writer.write(data)
        await writer.drain()


class _Server:
    def __init__(self, relay_socket: str, pki: Path) -> None:
        self._relay_socket = relay_socket
        self._files = [pki / name for name in ("ca.crt", "host.crt", "host.key")]
        self._loaded_files = self._read_files()
        self._loaded_context = self._load_context()
        self._turns = defaultdict[str, asyncio.Lock](asyncio.Lock)
        self._tasks = set[asyncio.Task[Any]]()

    def _read_files(self) -> list[bytes]:
        return [path.read_bytes() for path in self._files]

    def _load_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.verify_mode = ssl.CERT_REQUIRED
        ca_file, certificate, key = self._files
        context.load_verify_locations(ca_file)
        context.load_cert_chain(certificate, key, password=lambda: b"")
        return context

    def _context(self) -> ssl.SSLContext:
        """Return the TLS context of the current files, or the last valid one while they are replaced."""
        try:
            contents = self._read_files()
            if contents != self._loaded_files:
                self._loaded_context = self._load_context()
                self._loaded_files = contents
        except OSError as error:
            LOG.warning("cannot load the new certificate, so the previous one stays in use: %s", error)
        return self._loaded_context

    def _keep(self, task: asyncio.Task[Any]) -> None:
        """Hold a reference to a task, because the event loop does not."""
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def accept(self, listener: socket.socket) -> None:
        while True:
            try:
                connection, _ = await asyncio.get_running_loop().sock_accept(listener)
            except OSError as error:
                LOG.warning("cannot accept a connection: %s", error)
                await asyncio.sleep(1)
            else:
                self._keep(asyncio.create_task(self._serve(connection)))

    async def _serve(self, connection: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        from_host = asyncio.StreamReader()
        host = ""
        try:
            for option, value in {**KEEPALIVE, socket.TCP_NODELAY: 1}.items():
                connection.setsockopt(socket.IPPROTO_TCP, option, value)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            transport, protocol = await loop.connect_accepted_socket(
                lambda: asyncio.StreamReaderProtocol(from_host),
                connection,
                ssl=self._context(),
                ssl_handshake_timeout=HANDSHAKE_TIMEOUT,
            )
            with closing(asyncio.StreamWriter(transport, protocol, from_host, loop)) as to_host:
                subject = transport.get_extra_info("peercert")["subject"]
                attributes = {key: value for name_part in subject for key, value in name_part}
                host = attributes.get("commonName", "")
                await self._join(host, from_host, to_host)
        except OSError as error:
            LOG.debug("a connection has ended: %s", error)
        except (ValueError, RecursionError) as error:
            LOG.warning("closed the connection of host %s: %s", host, error)

    async def _join(self, host: str, from_host: asyncio.StreamReader, to_host: asyncio.StreamWriter) -> None:
        """Connect a host with the relay, until one of the two closes its connection."""
        from_relay, to_relay = await asyncio.open_unix_connection(self._relay_socket)
        session = _Session(host, self._relay_socket, self._turns[host], to_relay)
        directions = [
            asyncio.create_task(session.forward_requests(from_host)),
            asyncio.create_task(_copy(from_relay, to_host)),
        ]
        try:
            done, _ = await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
            await asyncio.gather(*done)
        finally:
            to_relay.close()
            for task in directions:
                task.cancel()
            for task in session.writes:
                self._keep(task)


async def _run(server: _Server, listener: socket.socket, relay_pidfd: int) -> None:
    """Serve until the relay exits, so that the hosts go to another member at once."""
    accepting = asyncio.create_task(server.accept(listener))
    asyncio.get_running_loop().add_reader(relay_pidfd, accepting.cancel)
    with suppress(asyncio.CancelledError):
        await accepting


def main(listener: str, relay_socket: str, relay_pid: str, pki: str, pidfile: str) -> None:
    """Serve the inherited listening socket in the background, and return when the filter is ready."""
    logs.set_up("INFO", "text")
    server = _Server(relay_socket, Path(pki))
    relay_pidfd = pidfd_open(int(relay_pid))
    pid = os.fork()
    if pid:
        Path(pidfile).write_text(f"{pid}\n")
        return
    listening = socket.socket(fileno=int(listener))
    listening.setblocking(False)
    asyncio.run(_run(server, listening, relay_pidfd))


if __name__ == "__main__":
    main(*sys.argv[1:])
