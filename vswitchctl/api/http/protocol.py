"""HTTP/1.1 with a timeout for each step: a client that is slow, on purpose (slowloris) or not, is cut off.

uvicorn closes a connection that is idle between requests, and waits without end for everything else: for a
head or a body that comes a byte at a time, and for a reader that takes nothing.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable
from enum import Enum, auto
from http import HTTPStatus
from typing import Any

import h11
from uvicorn.protocols.http.h11_impl import H11Protocol

from vswitchctl.api.http.limits import BODY_RATE, UNREAD_MAX, ApiLimits
from vswitchctl.api.http.peer import Peer
from vswitchctl.api.problems import MEDIA_TYPE
from vswitchctl.model.views.common import Problem

_log = logging.getLogger(__name__)


class Step(Enum):
    """What a connection waits for. WORK: the application, or the next request, which uvicorn bounds."""

    HEAD = auto()
    BODY = auto()
    WORK = auto()
    READER = auto()
    END = auto()


class BoundedProtocol(H11Protocol):
    """HTTP of an accepted connection; `app_state` has its `Peer` under 'peer', the limits under 'limits'."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._limits: ApiLimits = self.app_state["limits"]
        self.on_end: Callable[[], None] | None = None
        self._step = Step.WORK
        self._timer: asyncio.TimerHandle | None = None
        self._begun = 0.0
        self._received = 0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        seen: Peer = self.app_state["peer"]
        host = _host(transport.get_extra_info("peercert"))
        self.app_state = {**self.app_state, "peer": Peer(seen.uid, seen.address, transport.abort, host)}
        self._follow()

    def data_received(self, data: bytes) -> None:
        self._received += len(data)
        super().data_received(data)
        if self._step is Step.BODY and self._received > UNREAD_MAX:
            self.transport.abort()
        self._follow()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        self._follow()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._follow()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._follow()

    def timeout_keep_alive_handler(self) -> None:
        super().timeout_keep_alive_handler()
        self._follow()

    def shutdown(self) -> None:
        super().shutdown()
        self._follow()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        super().connection_lost(exc)
        if self.on_end is not None:
            self.on_end()

    # -- one timer, for the step that the connection is in ---------------------------------------------------

    def _follow(self) -> None:
        step = self._where()
        if step is self._step:
            return
        self._step, self._begun, self._received = step, time.monotonic(), 0
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if step is Step.WORK else self.loop.call_later(self._allowed(), self._look)

    def _where(self) -> Step:
        if self.transport.is_closing():
            return Step.END  # what is still to be sent keeps it open
        if self.flow.write_paused:
            return Step.READER
        if self.conn.their_state is h11.SEND_BODY:
            return Step.BODY
        new = self.cycle is None or self.conn.trailing_data[0]
        return Step.HEAD if new and self.conn.their_state is h11.IDLE else Step.WORK

    def _allowed(self) -> float:
        """Timeout of the step in seconds; that of a body grows with the bytes received."""
        if self._step is Step.BODY:
            return self._limits.body + self._received / BODY_RATE
        return self._limits.head if self._step is Step.HEAD else self._limits.write

    def _look(self) -> None:
        left = self._begun + self._allowed() - time.monotonic()
        waits_for_us = self._step is Step.BODY and self.flow.read_paused
        if left > 0 or waits_for_us:
            again = left if left > 0 else self._limits.body
            self._timer = self.loop.call_later(again, self._look)
            return
        self._timer = None
        _log.info(
            "closed the connection from client %s, because the client was too slow (step: %s)",
            self.app_state["peer"],
            self._step.name.lower(),
        )
        answered = self.cycle is not None and self.cycle.response_started
        if self._step is Step.BODY and not answered:
            self._refuse(
                HTTPStatus.REQUEST_TIMEOUT,
                "the request body did not arrive in time",
                "send the request again, and send the whole body before the timeout expires",
            )
        else:
            self.transport.abort()

    def _refuse(self, status: HTTPStatus, detail: str, remedy: str) -> None:
        """Answer an incomplete request, and close the connection."""
        self.transport.write(
            _answer(Problem(title=status.phrase, status=status, detail=detail, remedy=remedy))
        )
        self.transport.close()
        self._follow()


def _host(certificate: dict[str, Any] | None) -> str:
    """The common name of a client certificate, which TLS has verified. '' where none was asked for."""
    names = [value for names in (certificate or {}).get("subject", ()) for value in names]
    return next((value for name, value in names if name == "commonName"), "")


def _answer(problem: Problem) -> bytes:
    body = problem.model_dump_json().encode()
    status = HTTPStatus(problem.status)
    head = (
        f"HTTP/1.1 {status} {status.phrase}\r\ncontent-type: {MEDIA_TYPE}\r\ncontent-length: {len(body)}\r\n"
        "connection: close\r\n\r\n"
    )
    return head.encode() + body


class PeerCheckedProtocol(BoundedProtocol):
    """HTTP for root and the daemon's own user alone, whatever the unix socket's mode is."""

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
