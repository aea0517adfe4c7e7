"""Probe a target with one TCP connection or one HTTP request.

The target is not trusted. A probe has a deadline and a size limit, follows no redirect, and never quotes the
target's reply in its result.
"""

import asyncio
import re
import socket
import struct
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import h11

from vswitchctl.runtime.time_scale import scaled

PROBE_TIMEOUT: Final = scaled(1.5)
"""The seconds in which a target must reply. TCP resends a lost SYN after one second (RFC 6298)."""

BODY_TIMEOUT: Final = scaled(0.2)
MAX_REPLY_BYTES: Final = 16384
MAX_INTERIM_RESPONSES: Final = 4
"""The maximum number of responses with a status of 1xx before the final response (RFC 9110 section 15.2)."""

MAX_READS: Final = 100
"""A header or a body may arrive in this many pieces, so that single bytes cannot keep the daemon busy."""

_STATUS_LINE: Final = re.compile(rb"HTTP/\d\.\d ([1-9]\d\d)[ \r\n]")
_END_OF_HEADER: Final = re.compile(rb"\n\r?\n")
"""A recipient may accept a bare LF as the end of a line (RFC 9112 sections 2.2 and 4)."""

_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)
"""The SO_LINGER value that frees a connection at once, even if the target never closes it (socket(7))."""


async def probe_target(connection: socket.socket, address: str, port: int, check: str) -> str:
    """Connect a new socket to a target. Return why the target fails the check, or '' if it passes.

    `check` is 'tcp', or the path of an HTTP request. Raises OSError if this host cannot send the probe.
    """
    loop = asyncio.get_running_loop()
    awaited = "accept the connection"
    connection.setblocking(False)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    try:
        async with asyncio.timeout(PROBE_TIMEOUT):
            await loop.sock_connect(connection, (address, port))
            if check == "tcp":
                return ""
            awaited = "reply to the HTTP request"
            status = await _request_status(connection, f"{address}:{port}", check)
    except TimeoutError:
        return f"the target does not {awaited} within {PROBE_TIMEOUT:g} seconds"
    except ConnectionRefusedError:
        return f"the target refuses connections to port {port}"
    except ConnectionError:
        # Linux reports a reset only after the handshake, which is all that a TCP check requires.
        return "" if check == "tcp" else "the target closes the connection without an HTTP reply"
    if status is None:
        return "the target's reply is not valid HTTP, or its header is too long"
    await _discard_body(connection)
    return "" if 200 <= status < 400 else f"the target replies with HTTP status {status}"


async def _request_status(connection: socket.socket, host: str, path: str) -> int | None:
    """Send a GET request, and return the status of the final response, or None if the reply is invalid.

    The header fields are skipped. h11 0.16 needs quadratic time for some of them, and Python runs no other
    thread while it matches a regular expression.
    """
    loop = asyncio.get_running_loop()
    client = h11.Connection(h11.CLIENT)
    headers = [("Host", host), ("User-Agent", "vswitchctl-health-check"), ("Connection", "close")]
    await loop.sock_sendall(connection, client.send(h11.Request(method="GET", target=path, headers=headers)))
    reply = b""
    response_start = 0  # This is the offset in `reply` after the interim responses so far.
    interim_responses = 0
    for _ in range(MAX_READS):
        data = await loop.sock_recv(connection, MAX_REPLY_BYTES - len(reply))
        if not data:
            raise ConnectionResetError
        # The end of a header may begin in the last two bytes of the previous piece.
        search_start = len(reply) - 2
        reply += data
        while header_end := _END_OF_HEADER.search(reply, max(response_start, search_start)):
            status = _parse_status(reply, response_start)
            if status is None or status >= HTTPStatus.OK:
                return status
            response_start = header_end.end()
            interim_responses += 1
            if interim_responses > MAX_INTERIM_RESPONSES:
                return None
        if len(reply) == MAX_REPLY_BYTES or not _may_begin_status_line(reply, response_start):
            break
    return None


def _parse_status(reply: bytes, start: int) -> int | None:
    """Return the status of the response at `start`, or None if it is invalid or switches the protocol."""
    line = _STATUS_LINE.match(reply, start)
    if line is None:
        return None
    status = int(line[1])
    return None if status == HTTPStatus.SWITCHING_PROTOCOLS else status


def _may_begin_status_line(reply: bytes, start: int) -> bool:
    """Return whether the bytes at `start` match 'HTTP/', as far as they have arrived."""
    expected = b"HTTP/"
    arrived = reply[start : start + len(expected)]
    return expected.startswith(arrived)


async def _discard_body(connection: socket.socket) -> None:
    """Let the server finish a short response, so that it does not log an aborted request for every probe."""
    loop = asyncio.get_running_loop()
    remaining_bytes = MAX_REPLY_BYTES
    with suppress(TimeoutError, ConnectionError):
        async with asyncio.timeout(BODY_TIMEOUT):
            for _ in range(MAX_READS):
                if not remaining_bytes:
                    break
                data = await loop.sock_recv(connection, remaining_bytes)
                if not data:
                    break
                remaining_bytes -= len(data)
