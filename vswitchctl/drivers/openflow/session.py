"""Maintain OpenFlow sessions with bridges, and reconnect with exponential back-off.

The library os-ken handles the handshake and echo requests. For speed, vswitchctl parses most other messages
itself.

The daemon reaches a local bridge through the socket `<rundir>/<bridge>.mgmt`. It never listens for OpenFlow
on TCP.
"""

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
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

# The initial and maximum reconnect delays in seconds. The delay doubles after each failure.
MIN_RECONNECT_INTERVAL = 0.05
MAX_RECONNECT_INTERVAL = 2.0

CONNECT_TIMEOUT = scaled(2.0)
"""The timeout in seconds for connecting to a local switch.

If ovs-vswitchd is suspended, connecting blocks as soon as the socket's backlog is full.
"""

PROTOCOL_ERRORS = (
    OSKenException,
    StructError,
    AssertionError,
    AttributeError,
    LookupError,
    TypeError,
    ValueError,
)
"""os-ken raises these exceptions if a switch violates the protocol. Each exception ends the session."""


class Transports(Protocol):
    """The interface for opening OpenFlow connections to bridges."""

    def connect(self, bridge: str) -> Any:
        """Return a socket, or a socket-like object, that is connected to the bridge. Raises OSError."""

    def where(self, bridge: str) -> str:
        """Return the bridge's socket path or network address, for use in messages."""


@dataclass(frozen=True, slots=True)
class LocalTransports:
    """Opens OpenFlow connections to local bridges through their Unix sockets.

    `rundir` is a function that returns the directory of the sockets.
    """

    rundir: Callable[[], Path]

    def connect(self, bridge: str) -> Any:
        """Connect to the bridge's management socket, and return the connected socket. Raises OSError."""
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
        """Return the path of the bridge's management socket."""
        return f"{self.rundir() / bridge}.mgmt"


class _Session(threading.Thread):
    """A thread that runs the OpenFlow session with one bridge, and reconnects until `stop` is called."""

    def __init__(self, transports: Transports, bridge: str, listener: Listener) -> None:
        super().__init__(name=f"openflow-{bridge}", daemon=True)
        self._transports = transports
        self._bridge = bridge
        self._listener = listener
        self.trouble = ""
        """The reason why the last connection attempt failed, or '' if the reason is unknown."""
        self._ending = threading.Event()
        self._lock = threading.Lock()
        self._socket: Any = None

    def run(self) -> None:
        delay = MIN_RECONNECT_INTERVAL
        while not self._ending.is_set():
            if self._serve():
                delay = MIN_RECONNECT_INTERVAL
            self._ending.wait(delay)
            delay = min(delay * 2, MAX_RECONNECT_INTERVAL)

    def stop(self) -> None:
        """Request the end of the session from any thread. Call `join` to wait until the session has ended."""
        self._ending.set()
        with self._lock:
            if self._socket is not None:
                self._socket.shutdown(socket.SHUT_RDWR)

    def _serve(self) -> bool:
        """Connect to the bridge, and run the session until it ends.

        Return False if no session was started.
        """
        log_fields = {"bridge": self._bridge}
        try:
            sock = self._transports.connect(self._bridge)
        except OSError as error:
            address = self._transports.where(self._bridge)
            LOG.debug(
                "bridge '%s': cannot open an OpenFlow session at %s: %s",
                self._bridge,
                address,
                error,
                extra=log_fields,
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
                    self._bridge,
                    type(error).__name__,
                    error,
                    extra=log_fields,
                )
                self.trouble = "the switch violates the OpenFlow protocol"
            finally:
                with self._lock:
                    self._socket = None
                self._listener.session_down(self._bridge)
        return True


class Sessions:
    """Maintains the daemon's OpenFlow sessions with one Open vSwitch, one session per bridge."""

    def __init__(self, transports: Transports, listener: Listener) -> None:
        self._transports = transports
        self._listener = listener
        self._sessions: dict[str, _Session] = {}
        self._lock = threading.Lock()
        OS_KEN_APPS.acquire()

    def want(self, bridges: Collection[str]) -> None:
        """Maintain sessions with exactly the given bridges, without waiting for new sessions to open."""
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
        """Return why the bridge has no OpenFlow session, or '' if the reason is unknown."""
        with self._lock:
            session = self._sessions.get(bridge)
        return "" if session is None else session.trouble

    def close(self) -> None:
        self.want(())
        OS_KEN_APPS.release()
