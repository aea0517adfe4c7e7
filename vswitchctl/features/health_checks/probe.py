"""Probe a target with one TCP connection or one HTTP request.

The target is not trusted. A probe has a deadline and a size limit, follows no redirect, and never quotes the
target's reply in its result.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from contextlib import suppress
from typing import Final

import h11

from vswitchctl.time_scale import scaled

PROBE_TIMEOUT: Final = scaled(1.5)
"""The seconds in which a target must reply. TCP resends a lost SYN after one second (RFC 6298)."""

BODY_TIMEOUT: Final = scaled(0.2)
MAX_REPLY_BYTES: Final = 16384
MAX_INTERIM_RESPONSES: Final = 4
"""The maximum number of responses with a status of 1xx before the final response (RFC 9110 section 15.2)."""

_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)
"""The SO_LINGER value that frees a connection at once, even if the target never closes it (socket(7))."""


async def probe_target(connection: socket.socket, address: str, port: int, check: str) -> str:
    """Connect a new socket to a target. Return why the target fails the check, or '' if it passes.

    Raises OSError if this host cannot send the probe.
    """
    loop, awaited = asyncio.get_running_loop(), "accept the connection"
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
    except h11.RemoteProtocolError:
        return "the target's reply is not valid HTTP, or its header is too long"
    await _discard_body(connection)
    return "" if 200 <= status < 400 else f"the target replies with HTTP status {status}"


async def _request_status(connection: socket.socket, host: str, path: str) -> int:
    """Send a GET request, and return the status of the final response."""
    loop, client = asyncio.get_running_loop(), h11.Connection(h11.CLIENT)
    headers = [("Host", host), ("User-Agent", "vswitchctl-health-check"), ("Connection", "close")]
    await loop.sock_sendall(connection, client.send(h11.Request(method="GET", target=path, headers=headers)))
    remaining_bytes, interim_responses = MAX_REPLY_BYTES, 0
    while not isinstance(event := client.next_event(), h11.Response):
        if event is h11.NEED_DATA and remaining_bytes:
            data = await loop.sock_recv(connection, remaining_bytes)
            if not data:
                raise ConnectionResetError
            remaining_bytes -= len(data)
            client.receive_data(data)
        elif isinstance(event, h11.InformationalResponse) and interim_responses < MAX_INTERIM_RESPONSES:
            interim_responses += 1
        else:
            raise h11.RemoteProtocolError("the reply is too long")
    return event.status_code


async def _discard_body(connection: socket.socket) -> None:
    """Let the server finish a short response, so that it does not log an aborted request for every probe."""
    loop, remaining_bytes = asyncio.get_running_loop(), MAX_REPLY_BYTES
    with suppress(TimeoutError, ConnectionError):
        async with asyncio.timeout(BODY_TIMEOUT):
            while remaining_bytes and (data := await loop.sock_recv(connection, remaining_bytes)):
                remaining_bytes -= len(data)
