"""Send JSON-RPC requests to ovsdb-server and to the control sockets (unixctl) of Open vSwitch."""

import errno
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing
from itertools import cycle
from typing import Any

import ovs.jsonrpc
import ovs.poller
import ovs.stream

from vswitchctl.drivers.ovsidl.jsonrpc import Connection
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled

CONNECT_TIMEOUT_MS = int(scaled(1000))


class CallFailed(Exception):
    """The server did not reply. The message gives the reason, such as 'the server closed the connection'."""


class CallRefused(Exception):
    """The server replied to the request with an error."""


def call(remote: str, method: str, params: list[Any], seconds: float) -> Any:
    """Send one JSON-RPC request and return its result. Raises CallFailed and CallRefused."""
    (result,) = call_many(remote, [(method, params)], seconds)
    if isinstance(result, CallRefused):
        raise result
    return result


def call_many(
    remote: str, requests: Iterable[tuple[str, list[Any]]], seconds: float, connections: int = 1
) -> list[Any]:
    """Send several JSON-RPC requests over new connections, which take turns, and return their results.

    If the server rejects a request, the result of that request is a `CallRefused` object. Raises CallFailed
    if a reply does not arrive within the timeout.
    """
    with ExitStack() as stack:
        opened = [stack.enter_context(closing(_connect(remote))) for _ in range(connections)]
        messages = (ovs.jsonrpc.Message.create_request(method, params) for method, params in requests)
        assigned = list(zip(cycle(opened), messages))
        # `send` returns an errno, or 0 on success.
        if any(connection.send(request) for connection, request in assigned):
            raise CallFailed("the server closed the connection")
        return [_receive_reply(connection, request, seconds) for connection, request in assigned]


def _connect(remote: str) -> Connection:
    error, stream = ovs.stream.Stream.open_block(ovs.stream.Stream.open(remote), CONNECT_TIMEOUT_MS)
    if error:
        raise CallFailed("the server does not accept connections")
    return Connection(stream)


def _receive_reply(connection: Connection, request: ovs.jsonrpc.Message, seconds: float) -> Any:
    """Wait for the reply to a request. Replies arrive in the same order as the requests."""
    deadline = time.monotonic() + seconds
    while True:
        connection.run()
        error, message = connection.recv()
        if not error and message.id == request.id:
            return CallRefused(str(message.error).strip()) if message.error is not None else message.result
        if error not in (0, errno.EAGAIN):
            raise CallFailed("the server closed the connection")
        _wait(connection, deadline, seconds)


def _wait(connection: Connection, deadline: float, seconds: float) -> None:
    remaining = deadline - time.monotonic()
    if remaining <= 0:
        raise CallFailed(f"the server did not reply within {counted(seconds, 'second')}")
    poller = ovs.poller.Poller()
    connection.wait(poller)
    connection.recv_wait(poller)
    poller.timer_wait(int(remaining * 1000) + 1)
    poller.block()
