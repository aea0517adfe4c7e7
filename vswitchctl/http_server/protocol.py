"""An HTTP/1.1 protocol that disconnects slow clients, to prevent slowloris attacks.

uvicorn alone would wait forever for a client that sends or reads very slowly.
"""

import asyncio
import logging
import os
import time
import weakref
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from http import HTTPStatus
from typing import Any

import h11
from uvicorn.protocols.http.h11_impl import H11Protocol

from vswitchctl.http_server.limits import MAX_DISCARDED_BYTES, MIN_BODY_RATE, ApiLimits
from vswitchctl.http_server.peer import Peer
from vswitchctl.model.state.hosts import KEEP_OPEN_HEADER
from vswitchctl.model.views.common import PROBLEM_MEDIA_TYPE, Problem
from vswitchctl.runtime.time_scale import scaled

KEPT_IDLE_TIMEOUT = round(scaled(60.0))
"""The idle timeout of a connection that another host has asked to keep, which is three status checks."""

_log = logging.getLogger(__name__)


class Step(Enum):
    """The step of an HTTP connection, which determines its timeout.

    Every step except WORK has a timeout.
    """

    HEAD = auto()
    """The server waits for the headers of a request."""
    BODY = auto()
    """The server waits for the body of a request."""
    WORK = auto()
    """A request is running, or the connection is idle and uvicorn itself will close it."""
    READER = auto()
    """The server waits for the client to read the reply."""
    END = auto()
    """The server waits for the connection to close."""


class BoundedProtocol(H11Protocol):
    """The HTTP protocol of one connection, with a timeout for each step of a request.

    `app_state` must contain the `Peer` under the key 'peer' and the `ApiLimits` under the key 'limits'.
    """

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._limits: ApiLimits = self.app_state["limits"]
        self.on_end: Callable[[], None] | None = None
        self.is_kept = False
        """True if the last request came from another host, and asked to keep the connection open."""
        self._step = Step.WORK
        self._timer: asyncio.TimerHandle | None = None
        self._step_started_at = 0.0
        self._bytes_in_step = 0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        peer: Peer = self.app_state["peer"]
        host = _read_common_name(transport.get_extra_info("peercert"))
        # A reference cycle would keep the last request and its decoded body until a full collection.
        abort = partial(self._abort, weakref.ref(self))
        self.app_state = {
            **self.app_state,
            "peer": Peer(uid=peer.uid, address=peer.address, abort=abort, host=host),
        }
        self._update_timer()

    @staticmethod
    def _abort(reference: weakref.ref[BoundedProtocol]) -> None:
        protocol = reference()
        if protocol is not None:
            protocol.transport.abort()

    def data_received(self, data: bytes) -> None:
        self._bytes_in_step += len(data)
        super().data_received(data)
        # A body of this size has been refused already, so its data is only being discarded.
        if self._step is Step.BODY and self._bytes_in_step > MAX_DISCARDED_BYTES:
            self.transport.abort()
        self._update_timer()

    def on_response_complete(self) -> None:
        is_host = bool(self.app_state["peer"].host)  # Only a verified certificate names a host.
        self.is_kept = is_host and KEEP_OPEN_HEADER.encode() in dict(self.headers)
        self.timeout_keep_alive = KEPT_IDLE_TIMEOUT if self.is_kept else self.config.timeout_keep_alive
        super().on_response_complete()
        self._update_timer()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._update_timer()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._update_timer()

    def timeout_keep_alive_handler(self) -> None:
        super().timeout_keep_alive_handler()
        self._update_timer()

    def shutdown(self) -> None:
        if self.is_kept:
            self.transport.abort()  # An orderly end of TLS would wait for a client that is not reading.
        else:
            super().shutdown()
        self._update_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        super().connection_lost(exc)
        if self.on_end is not None:
            self.on_end()

    # The following methods enforce the timeout of each connection step with a single timer.

    def _update_timer(self) -> None:
        step = self._current_step()
        if step is self._step:
            return
        self._step = step
        self._step_started_at = time.monotonic()
        self._bytes_in_step = 0
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        if step is not Step.WORK:
            self._timer = self.loop.call_later(self._timeout(), self._check_timeout)

    def _current_step(self) -> Step:
        if self.transport.is_closing():
            return Step.END  # A closing connection stays open until its buffered data has been sent.
        if self.flow.write_paused:
            return Step.READER
        if self.conn.their_state is h11.SEND_BODY:
            return Step.BODY
        if self.conn.their_state is not h11.IDLE:
            return Step.WORK
        if self.cycle is None:  # The first request has not arrived yet.
            return Step.HEAD
        unparsed_bytes, _ = self.conn.trailing_data
        return Step.HEAD if unparsed_bytes else Step.WORK

    def _timeout(self) -> float:
        """Return the timeout of the connection's current step in seconds.

        The timeout for a request body grows with the number of bytes received.
        """
        if self._step is Step.BODY:
            return self._limits.body + self._bytes_in_step / MIN_BODY_RATE
        return self._limits.head if self._step is Step.HEAD else self._limits.write

    def _check_timeout(self) -> None:
        remaining = self._step_started_at + self._timeout() - time.monotonic()
        # The client is not to blame for a late body while the server itself has stopped reading.
        reading_paused = self._step is Step.BODY and self.flow.read_paused
        if remaining > 0 or reading_paused:
            delay = remaining if remaining > 0 else self._limits.body
            self._timer = self.loop.call_later(delay, self._check_timeout)
            return
        self._timer = None
        _log.info(
            "closed the connection from client %s, because the client was too slow (step: %s)",
            self.app_state["peer"],
            self._step.name.lower(),
        )
        reply_started = self.cycle is not None and self.cycle.response_started
        if self._step is Step.BODY and not reply_started:
            self._refuse(
                HTTPStatus.REQUEST_TIMEOUT,
                "the request body did not arrive in time",
                "send the request again, and send the whole body before the timeout expires",
            )
        else:
            self.transport.abort()

    def _refuse(self, status: HTTPStatus, detail: str, remedy: str) -> None:
        """Send an error reply without waiting for the complete request, and close the connection."""
        self.transport.write(
            _encode_problem_reply(Problem(title=status.phrase, status=status, detail=detail, remedy=remedy))
        )
        self.transport.close()
        self._update_timer()


def _read_common_name(certificate: dict[str, Any] | None) -> str:
    """Return the common name in a verified client certificate, or '' if there is no certificate."""
    if certificate is None:
        return ""
    for attributes in certificate.get("subject", ()):
        for name, value in attributes:
            if name == "commonName":
                return str(value)
    return ""


def _encode_problem_reply(problem: Problem) -> bytes:
    body = problem.model_dump_json().encode()
    status = HTTPStatus(problem.status)
    head = (
        f"HTTP/1.1 {status} {status.phrase}\r\ncontent-type: {PROBLEM_MEDIA_TYPE}\r\n"
        f"content-length: {len(body)}\r\n"
        "connection: close\r\n\r\n"
    )
    return head.encode() + body


class PeerCheckedProtocol(BoundedProtocol):
    """An HTTP protocol for the Unix socket that admits only root and the daemon's own user.

    The check does not depend on the permissions of the socket file.
    """

    allowed: frozenset[int] = frozenset({0, os.geteuid()})

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        uid = self.app_state["peer"].uid
        if uid not in self.allowed:
            _log.warning("refused a connection from user ID %s on the API socket", uid)
            self.app_state = {**self.app_state, "peer": Peer()}
            self._refuse(
                HTTPStatus.FORBIDDEN,
                f"user ID {uid} is not allowed to use this API",
                "run the command with sudo",
            )
