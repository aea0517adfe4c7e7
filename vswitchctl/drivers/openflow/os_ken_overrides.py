"""Work around defects and slow code in version 5 of os-ken, the OpenFlow library.

In the daemon, only this module overrides internals of os-ken. Review it before you allow a newer one. Each
override solves the problem listed beside it:

- `_recv_loop`: the send thread of os-ken waits forever after the switch has closed the connection.
- `_echo_request_loop`: the echo thread of os-ken keeps sleeping after the session has ended.
- `_hello_failed`: os-ken only logs that the switch lacks OpenFlow 1.4.
- `SessionApp.start`: os-ken always listens on TCP, but the daemon only makes outgoing connections.
- `_parse`: os-ken converts every flow of a dump to objects, which is too slow (docs/design/pipeline.md).
  os-ken also trusts the length field of a packet-in, which can overflow in Open vSwitch 3.1.
- `BufferedUnixSocket`: os-ken sets TCP_NODELAY, which fails on a Unix socket.
- `_HandshakeLimit`: os-ken stores an unlimited number of port descriptions during the handshake.
"""

import contextlib
import socket
import threading
from collections.abc import Callable
from struct import pack
from typing import Any, Protocol

from os_ken.base.app_manager import AppManager, OSKenApp
from os_ken.controller.controller import Datapath
from os_ken.controller.handler import MAIN_DISPATCHER
from os_ken.controller.ofp_handler import OFPHandler
from os_ken.ofproto import ofproto_parser, ofproto_v1_4, ofproto_v1_4_parser

from vswitchctl.runtime.time_scale import scaled

Send = Callable[[bytes | bytearray], bool]
"""A function that queues complete OpenFlow messages for sending.

The function blocks while the queue is full, and returns False if the session has ended.
"""


SEND_TIMEOUT = scaled(30.0)
"""The timeout in seconds for sending one buffer (about 1 MB). A timeout closes the session."""

RECEIVE_BYTES = 1 << 16
"""The size of the receive buffer for a local switch, which fits the longest OpenFlow message."""

MAX_HANDSHAKE_BYTES = 8 * 2**20
"""The maximum number of bytes that a switch may send during the OpenFlow handshake.

The limit is needed because os-ken keeps all handshake data in memory. A switch with 65,000 ports sends about
5 MB.
"""

# The seconds between OpenFlow echo requests, and the number of requests that may go unanswered. If a remote
# switch misses more requests, the daemon closes the session. The limit is high because installing 100,000
# flows keeps a switch busy for several seconds.
ECHO_INTERVAL = scaled(2.0)
MAX_UNANSWERED_ECHOES = 10


class Listener(Protocol):
    """The callbacks of an OpenFlow session, which run in the session's thread and must return quickly."""

    def session_up(self, bridge: str, send: Send, dpid: int) -> None: ...

    def session_down(self, bridge: str) -> None: ...

    def message(self, bridge: str, kind: int, xid: int, data: bytes) -> bool:
        """Handle an OpenFlow message that arrives after the handshake.

        Return True if the message was handled, or False to pass the message on to os-ken.
        """
        ...


class BufferedUnixSocket:
    """A Unix socket with a read buffer, which reduces the number of system calls.

    Without the buffer, os-ken makes two system calls per OpenFlow message. After each call, the thread must
    wait for Python's global interpreter lock.
    """

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._buffer = memoryview(bytearray(RECEIVE_BYTES))
        self._start = self._end = 0

    @property
    def unbuffered(self) -> socket.socket:
        return self._sock

    def recv(self, size: int) -> bytes:
        """Return up to `size` received bytes. Only one thread may call this method. Raises OSError."""
        if self._start == self._end:
            self._end = self._sock.recv_into(self._buffer)
            self._start = 0
        start = self._start
        self._start = min(self._start + size, self._end)
        return bytes(self._buffer[start : self._start])

    def settimeout(self, seconds: float) -> None:
        """Set the timeout for connecting and sending, using the socket option SO_SNDTIMEO.

        The minimum is one second, because 0 means no timeout (socket(7)). Python's own socket timeout would
        be slower, because it releases the global interpreter lock more often.
        """
        self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, pack("@ll", max(1, int(seconds)), 0))

    def setsockopt(self, *_option: int) -> None:
        """Ignore os-ken's request for TCP_NODELAY, which does not apply to a Unix socket."""

    def close(self) -> None:
        """Shut down and close the socket. The shutdown wakes any thread that is blocked on the socket."""
        with contextlib.suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)
        self._sock.close()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._sock, name)


class SwitchDatapath(Datapath):  # type: ignore[misc]
    """A subclass of os-ken's Datapath that stops its send thread and echo thread when the session ends."""

    def __init__(self, sock: Any, bridge: str, listener: Listener) -> None:
        self.bridge = bridge
        self.listener = listener
        self._over = threading.Event()
        self.refused = ""
        """The reason why the OpenFlow handshake with the switch failed, or an empty string."""
        super().__init__(sock, bridge)
        sock.settimeout(SEND_TIMEOUT)
        is_remote = not isinstance(sock, BufferedUnixSocket)
        if is_remote:
            self.socket = _HandshakeLimit(sock, self)
            self.max_unreplied_echo_requests = MAX_UNANSWERED_ECHOES

    def set_state(self, state: str) -> None:
        super().set_state(state)
        if state == MAIN_DISPATCHER:
            self.listener.session_up(self.bridge, self.send, self.id)

    def read(self, octets: int) -> bytes:
        """Read the given number of bytes from the switch, or fewer if the session ends.

        os-ken reads from the same socket, so call this method only after os-ken has read a whole message.
        """
        data = bytearray()
        with contextlib.suppress(OSError):
            while len(data) < octets:
                part = self.socket.recv(octets - len(data))
                if not part:
                    break
                data += part
        if len(data) < octets:
            self.close()
        return bytes(data)

    def _echo_request_loop(self) -> None:
        """Send periodic echo requests. Unlike os-ken's version, return as soon as the session ends."""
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
            # Queue an empty message, so that os-ken's sending thread wakes up and exits.
            self.send(b"", close_socket=True)


_PACKET_IN2 = pack(">II", 0x2320, 30)
"""The vendor ID and subtype that identify an NXT_PACKET_IN2 message (nicira-ext.h)."""

_MIN_FRAME_BYTES = 14


def _count_overflow_bytes(message: bytes) -> int:
    """Return how many bytes of an oversized packet-in are still unread, or 0 for a normal message.

    In Open vSwitch 3.1, a packet of nearly 64 KiB overflows the message's 16-bit length field. A VM controls
    the excess bytes, so they must never be parsed as the next OpenFlow message.
    """
    # Byte 1 is the message type, and bytes 8 to 15 are the vendor and the subtype. An overflowed length can
    # cut the message within these bytes, so compare only those that have arrived.
    if message[1] != ofproto_v1_4.OFPT_EXPERIMENTER or message[8:16] != _PACKET_IN2[: len(message) - 8]:
        return 0
    # The first property starts at byte 16. It has a header of 4 bytes, followed by the packet.
    packet_property_length = int.from_bytes(message[18:20], "big") if len(message) >= 20 else 0
    if 4 + _MIN_FRAME_BYTES <= packet_property_length <= len(message) - 16:
        return 0
    true_length = int.from_bytes(message[2:4], "big") + 0x10000
    return true_length - len(message)


class _HandshakeLimit:
    """A socket wrapper that limits how much data a remote switch may send during the handshake."""

    def __init__(self, sock: Any, datapath: SwitchDatapath) -> None:
        self._sock = sock
        self._datapath = datapath
        self._remaining_bytes = MAX_HANDSHAKE_BYTES

    def recv(self, size: int) -> bytes:
        """Receive up to `size` bytes. Raises OSError if the handshake exceeds `MAX_HANDSHAKE_BYTES`."""
        data: bytes = self._sock.recv(size)
        if self._datapath.state != MAIN_DISPATCHER:
            self._remaining_bytes -= len(data)
            if self._remaining_bytes < 0:
                raise ConnectionAbortedError("the switch sent too much data during the OpenFlow handshake")
        return data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._sock, name)


@ofproto_parser.register_msg_parser(ofproto_v1_4.OFP_VERSION)  # type: ignore[untyped-decorator]
def _parse(datapath: Any, version: int, kind: int, length: int, xid: int, buf: bytearray) -> Any:
    """Pass a received OpenFlow message to vswitchctl's handler, or else to os-ken's parser."""
    if isinstance(datapath, SwitchDatapath) and datapath.state == MAIN_DISPATCHER:
        message = bytes(buf[:length])
        message += datapath.read(_count_overflow_bytes(message))
        if datapath.listener.message(datapath.bridge, kind, xid, message):
            return None
    return ofproto_v1_4_parser.msg_parser(datapath, version, kind, length, xid, buf)


class SessionApp(OFPHandler):  # type: ignore[misc]
    """An os-ken application that handles the OpenFlow 1.4 handshake, and opens no TCP port."""

    OFP_VERSIONS = (ofproto_v1_4.OFP_VERSION,)

    def start(self) -> None:
        OSKenApp.start(self)

    def _hello_failed(self, datapath: Any, _description: str) -> None:
        datapath.refused = "the switch does not support OpenFlow 1.4"
        datapath.close()


class _SharedApps:
    """Keeps the os-ken application running while at least one OpenFlow driver uses it.

    All drivers in a process share the application.
    """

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
