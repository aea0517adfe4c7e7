"""The only module that overrides internals of os-ken. Review it before you raise os-ken's upper bound.

Each override addresses a defect or a measured cost of os-ken 4:

- `_recv_loop`: the send thread of os-ken waits forever after the switch has closed the connection.
- `_echo_request_loop`: the echo thread of os-ken keeps sleeping after the session has ended.
- `_hello_failed`: os-ken only logs that the switch lacks OpenFlow 1.4.
- `SessionApp.start`: os-ken always listens on TCP, but the daemon only makes outgoing connections.
- `_parse`: os-ken converts every flow of a dump to objects, which is too slow (docs/design/pipeline.md). It
  also trusts the length field of a packet-in, which Open vSwitch 3.1 lets overflow.
- `BufferedUnixSocket`: os-ken sets TCP_NODELAY, which fails on a Unix socket.
- `_HandshakeLimit`: os-ken stores an unlimited number of port descriptions during the handshake.
"""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from collections.abc import Callable
from struct import pack
from typing import Any, Protocol

from vswitchctl.time_scale import scaled

os.environ["OSKEN_HUB_TYPE"] = "native"  # before os-ken is imported: real threads, nothing monkey-patched

from os_ken.base.app_manager import AppManager, OSKenApp
from os_ken.controller.controller import Datapath
from os_ken.controller.handler import MAIN_DISPATCHER
from os_ken.controller.ofp_handler import OFPHandler
from os_ken.ofproto import ofproto_parser, ofproto_v1_4, ofproto_v1_4_parser

Send = Callable[[bytes | bytearray], bool]
"""Queues bytes of whole messages; blocks while the queue is full; False when the session is over."""


SEND_TIMEOUT = scaled(30.0)
"""Seconds that a switch may take to read one buffer (about 1 MB) before its session is ended."""

RECEIVE_BYTES = 1 << 16
"""Bytes received at once from a local switch: the longest message, or many short ones."""

MAX_HANDSHAKE_BYTES = 8 * 2**20
"""Maximum bytes received before a session is up, all kept by os-ken as objects: 65,000 ports take 5 MB."""

ECHO_INTERVAL, MAX_UNANSWERED_ECHOES = scaled(2.0), 10
"""Interval of echo requests to a remote switch, and the maximum number without a reply until the session
ends. A switch that is being programmed with 100,000 flows does not reply for seconds."""


class Listener(Protocol):
    """Callbacks of the sessions. All three run in the session's thread and must not block for long."""

    def session_up(self, bridge: str, send: Send) -> None: ...

    def session_down(self, bridge: str) -> None: ...

    def message(self, bridge: str, kind: int, xid: int, data: bytes) -> bool:
        """A whole message of an established session. True claims it: os-ken then never parses it."""
        ...


class BufferedUnixSocket:
    """A Unix socket for os-ken's Datapath: it ignores TCP_NODELAY, and takes all that is there at once.

    os-ken asks for the head of each message, then for the rest. Each time, this thread would have to wait for
    Python's interpreter lock, and so for what else the daemon computes.
    """

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._taken = memoryview(bytearray(RECEIVE_BYTES))
        self._start = self._end = 0

    def recv(self, size: int) -> bytes:
        """For one thread alone. Raises OSError."""
        if self._start == self._end:
            self._start, self._end = 0, self._sock.recv_into(self._taken)
        start, self._start = self._start, min(self._start + size, self._end)
        return bytes(self._taken[start : self._start])

    def settimeout(self, seconds: float) -> None:
        """A limit for connecting and sending, at least 1 s, for 0 would be none: socket(7).

        Python's own would cost another wait for the lock before each call.
        """
        self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, pack("@ll", max(1, int(seconds)), 0))

    def setsockopt(self, *_option: int) -> None:
        """Do nothing: Unix sockets have no delay to turn off."""

    def close(self) -> None:
        """Shut down first, so that no other thread stays blocked on the socket."""
        with contextlib.suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)
        self._sock.close()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._sock, name)


class SwitchDatapath(Datapath):  # type: ignore[misc]
    """os-ken's datapath, but ends both of its threads when the session ends."""

    def __init__(self, sock: Any, bridge: str, listener: Listener) -> None:
        self.bridge = bridge
        self.listener = listener
        self._over = threading.Event()
        self.refused = ""
        """Why no session with this switch is possible, '' if it is."""
        super().__init__(sock, bridge)
        sock.settimeout(SEND_TIMEOUT)
        if not isinstance(sock, BufferedUnixSocket):
            self.socket = _HandshakeLimit(sock, self)
            self.max_unreplied_echo_requests = MAX_UNANSWERED_ECHOES

    def set_state(self, state: str) -> None:
        super().set_state(state)
        if state == MAIN_DISPATCHER:
            self.listener.session_up(self.bridge, self.send)

    def read(self, octets: int) -> bytes:
        """Read this many bytes; fewer where the session ends.

        For use between os-ken's own reads, which stop at the end of a message.
        """
        data = bytearray()
        with contextlib.suppress(OSError):
            while len(data) < octets and (part := self.socket.recv(octets - len(data))):
                data += part
        if len(data) < octets:
            self.close()
        return bytes(data)

    def _echo_request_loop(self) -> None:
        """Send echo requests. Replaces os-ken's loop, which would sleep on at the end of the session."""
        while self.max_unreplied_echo_requests and not self._over.wait(ECHO_INTERVAL):
            if len(self.unreplied_echo_requests) > self.max_unreplied_echo_requests:
                self.close()
                return
            request = self.ofproto_parser.OFPEchoRequest(self)
            self.unreplied_echo_requests.append(self.set_xid(request))
            self.send_msg(request)

    def _recv_loop(self) -> None:
        try:
            super()._recv_loop()
        finally:
            self._over.set()
            self.close()
            self.send(b"", close_socket=True)  # wakes the send loop, which otherwise waits for ever


_PACKET_IN2 = pack(">II", 0x2320, 30)
"""NX_VENDOR_ID and NXT_PACKET_IN2: nicira-ext.h."""

_SHORTEST_FRAME = 14


def _count_overflow_bytes(message: bytes) -> int:
    """Octets of a message beyond the length in its header: 0, except for packet-ins of nearly 64 KiB.

    The length field has 16 bits, and Open vSwitch 3.1 lets it overflow. The rest, which is payload that a
    guest controls, would be parsed as messages of the switch.
    """
    if message[1] != ofproto_v1_4.OFPT_EXPERIMENTER or message[8:16] != _PACKET_IN2[: len(message) - 8]:
        return 0
    packet = int.from_bytes(message[18:20], "big") if len(message) >= 20 else 0
    if 4 + _SHORTEST_FRAME <= packet <= len(message) - 16:
        return 0
    return int.from_bytes(message[2:4], "big") + 0x10000 - len(message)


class _HandshakeLimit:
    """The socket of a remote switch. It receives at most MAX_HANDSHAKE_BYTES during the handshake."""

    def __init__(self, sock: Any, datapath: SwitchDatapath) -> None:
        self._sock = sock
        self._datapath = datapath
        self._left = MAX_HANDSHAKE_BYTES

    def recv(self, size: int) -> bytes:
        """Raises OSError."""
        data: bytes = self._sock.recv(size)
        if self._datapath.state != MAIN_DISPATCHER:
            self._left -= len(data)
            if self._left < 0:
                raise ConnectionAbortedError("the switch sent too much data during the OpenFlow handshake")
        return data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._sock, name)


@ofproto_parser.register_msg_parser(ofproto_v1_4.OFP_VERSION)  # type: ignore[untyped-decorator]
def _parse(datapath: Any, version: int, kind: int, length: int, xid: int, buf: bytearray) -> Any:
    """Replaces os-ken's parser for OpenFlow 1.4, so that the listener can claim the raw bytes."""
    if isinstance(datapath, SwitchDatapath) and datapath.state == MAIN_DISPATCHER:
        message = bytes(buf[:length])
        message += datapath.read(_count_overflow_bytes(message))
        if datapath.listener.message(datapath.bridge, kind, xid, message):
            return None
    return ofproto_v1_4_parser.msg_parser(datapath, version, kind, length, xid, buf)


class SessionApp(OFPHandler):  # type: ignore[misc]
    """os-ken's protocol handler, for OpenFlow 1.4 only and without the TCP listeners."""

    OFP_VERSIONS = (ofproto_v1_4.OFP_VERSION,)

    def start(self) -> None:
        OSKenApp.start(self)

    def _hello_failed(self, datapath: Any, _description: str) -> None:
        datapath.refused = "the switch does not support OpenFlow 1.4"
        datapath.close()


class _SharedApps:
    """Reference count of os-ken's apps, of which a process has one set: for the first to the last driver."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users = 0

    def acquire(self) -> None:
        with self._lock:
            self._users += 1
            if self._users == 1:
                AppManager.get_instance().instantiate(SessionApp).start()

    def release(self) -> None:
        with self._lock:
            self._users -= 1
            if not self._users:
                AppManager.get_instance().close()


OS_KEN_APPS = _SharedApps()
