"""OpenFlow sessions with bridges by os-ken: reconnect with back-off, pass raw messages to a listener.

os-ken does the handshake, features, echo and the rest of the protocol. `Transports` connects to a bridge: to
a local one at its management socket `<rundir>/<bridge>.mgmt`. Nothing listens on TCP. Messages that the
listener claims never become os-ken objects, which makes bulk work fast.
"""

from __future__ import annotations

import contextlib
import logging
import socket
import threading
from collections.abc import Callable, Collection
from dataclasses import dataclass
from pathlib import Path
from struct import error as StructError
from typing import Any, Protocol

from os_ken.exception import OSKenException

from vswitchctl.drivers.openflow.os_ken_overrides import (
    OS_KEN_APPS,
    BufferedUnixSocket,
    Listener,
    SwitchDatapath,
)
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

FIRST_DELAY, LONGEST_DELAY = 0.05, 2.0
"""Back-off in seconds after a session ended: the first delay, doubled each time up to the longest."""

CONNECT_TIMEOUT = scaled(2.0)
"""Seconds that a local switch may take for a connection: one that is stopped takes no more than its queue."""

PROTOCOL_ERRORS = (
    OSKenException,
    StructError,
    AssertionError,
    AttributeError,
    LookupError,
    TypeError,
    ValueError,
)
"""Exceptions of os-ken's parsers and handlers on a peer that violates the protocol: they end its session."""


class Transports(Protocol):
    """Connects to bridges."""

    def connect(self, bridge: str) -> Any:
        """A connected socket, or an object with its methods. Raises OSError."""

    def where(self, bridge: str) -> str:
        """The bridge's path or endpoint, for messages."""


@dataclass(frozen=True, slots=True)
class LocalTransports:
    """The management sockets of one Open vSwitch on this machine. rundir: returns their directory."""

    rundir: Callable[[], Path]

    def connect(self, bridge: str) -> Any:
        """See `Transports`."""
        sock = BufferedUnixSocket(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        sock.settimeout(CONNECT_TIMEOUT)
        try:
            sock.connect(self.where(bridge))
        except BlockingIOError as error:
            sock.close()
            raise TimeoutError("the switch does not accept connections") from error
        except OSError:
            sock.close()
            raise
        return sock

    def where(self, bridge: str) -> str:
        """See `Transports`."""
        return f"{self.rundir() / bridge}.mgmt"


class _Session(threading.Thread):
    """The thread of one bridge's session: connects, serves until it ends, and reconnects until stopped."""

    def __init__(self, transports: Transports, bridge: str, listener: Listener) -> None:
        super().__init__(name=f"openflow-{bridge}", daemon=True)
        self._transports = transports
        self._bridge = bridge
        self._listener = listener
        self.trouble = ""
        """Why the last attempt failed, '' if unknown."""
        self._ending = threading.Event()
        self._lock = threading.Lock()
        self._socket: Any = None

    def run(self) -> None:
        delay = FIRST_DELAY
        while not self._ending.is_set():
            if self._serve():
                delay = FIRST_DELAY
            self._ending.wait(delay)
            delay = min(delay * 2, LONGEST_DELAY)

    def stop(self) -> None:
        """End the session from any thread; `join` waits for it."""
        self._ending.set()
        with self._lock:
            if self._socket is not None:
                self._socket.shutdown(socket.SHUT_RDWR)

    def _serve(self) -> bool:
        """Connect and serve until the session ends; False where there was no connection."""
        about = {"bridge": self._bridge}
        try:
            sock = self._transports.connect(self._bridge)
        except OSError as error:
            address = self._transports.where(self._bridge)
            LOG.debug(
                "bridge '%s': cannot open an OpenFlow session at %s: %s",
                self._bridge,
                address,
                error,
                extra=about,
            )
            self.trouble = error.strerror or str(error)
            return False
        with contextlib.closing(sock):
            with self._lock:
                if self._ending.is_set():
                    return False
                self._socket = sock
            try:
                datapath = SwitchDatapath(sock, self._bridge, self._listener)
                datapath.serve()
                self.trouble = datapath.refused or getattr(sock, "failure", "")
            except PROTOCOL_ERRORS as error:
                LOG.warning(
                    "bridge '%s': the OpenFlow session ended with the error %s: %s",
                    self._bridge, type(error).__name__, error, extra=about,
                )  # fmt: skip
                self.trouble = "the switch violates the OpenFlow protocol"
            finally:
                with self._lock:
                    self._socket = None
                self._listener.session_down(self._bridge)
        return True


class Sessions:
    """Sessions with the wanted bridges of one Open vSwitch."""

    def __init__(self, transports: Transports, listener: Listener) -> None:
        self._transports = transports
        self._listener = listener
        self._sessions: dict[str, _Session] = {}
        self._lock = threading.Lock()
        OS_KEN_APPS.acquire()

    def want(self, bridges: Collection[str]) -> None:
        """Keep sessions with exactly these bridges; does not wait for new ones."""
        with self._lock:
            dropped = [self._sessions.pop(name) for name in self._sessions.keys() - set(bridges)]
            for name in sorted(set(bridges) - self._sessions.keys()):
                self._sessions[name] = _Session(self._transports, name, self._listener)
                self._sessions[name].start()
        for session in dropped:
            session.stop()
        for session in dropped:
            session.join()

    def trouble(self, bridge: str) -> str:
        """Why there is no session with a wanted bridge, '' if unknown."""
        with self._lock:
            session = self._sessions.get(bridge)
        return "" if session is None else session.trouble

    def close(self) -> None:
        self.want(())
        OS_KEN_APPS.release()
