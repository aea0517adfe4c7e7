"""Send batches of netlink requests to one network namespace, and receive its replies and events."""

import errno
import os
import socket
from collections.abc import Callable, Iterator, Sequence
from struct import pack_into

from pyroute2.netlink import NLM_F_DUMP_INTR, rtnl

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.message import NLMSG_DONE, NLMSG_ERROR, dump
from vswitchctl.drivers.netlink.parse import messages, parse_error
from vswitchctl.drivers.socket_buffers import set_buffer
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.owner import Owner
from vswitchctl.runtime.time_scale import scaled

# These socket options are described in netlink(7).
SOL_NETLINK = 270
NETLINK_CAP_ACK = 10
NETLINK_EXT_ACK = 11
NETLINK_GET_STRICT_CHK = 12

_SEQUENCE_OFFSET = 8
"""The position of the sequence number in a message header (struct nlmsghdr)."""

MAX_BATCH_BYTES = 32768
"""One write contains at most this many bytes of requests.

The value is smaller than the kernel's default send buffer (net.core.wmem_default).
"""

BUFFER = 32 << 20
"""This is the size of a socket's receive buffer, in bytes.

The buffer must hold all acknowledgements of a batch, or a burst of events. Only queued messages use memory.
"""

ACKNOWLEDGEMENT_BYTES = 2048
"""An acknowledgement takes at most this much of the receive buffer, which is small in a user namespace."""

MAX_DATAGRAM_BYTES = 65536

REPLY_TIMEOUT = scaled(10.0)
"""A request fails if the kernel does not reply within this many seconds."""

DEVICE_EVENTS = rtnl.RTMGRP_LINK | rtnl.RTMGRP_IPV4_IFADDR | rtnl.RTMGRP_IPV6_IFADDR
EVENTS = DEVICE_EVENTS | rtnl.RTMGRP_IPV4_ROUTE | rtnl.RTMGRP_IPV6_ROUTE
# The root namespace subscribes to ROOT_EVENTS, and every other namespace to NAMESPACE_EVENTS.
ROOT_EVENTS = DEVICE_EVENTS | rtnl.RTMGRP_TC
NAMESPACE_EVENTS = EVENTS | rtnl.RTMGRP_TC


def _open_socket(groups: int, protocol: int) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    set_buffer(sock, socket.SO_RCVBUF, BUFFER)
    sock.bind((0, groups))
    return sock


def _end_of_batch(requests: Sequence[bytes], start: int) -> int:
    """Return the index after as many requests as fit into one write, but after at least one."""
    size = 0
    for index in range(start, len(requests)):
        length = len(requests[index])
        if index > start and size + length > MAX_BATCH_BYTES:
            return index
        size += (length + 3) & ~3  # Each request is padded to a multiple of 4 bytes.
    return len(requests)


class Channel:
    """A netlink connection to the calling thread's network namespace. The class is not thread-safe.

    One socket sends requests, and a second socket receives events. The attribute `identity` holds the
    namespace's inode number and ctime, so that the driver can detect a recreated namespace. The attribute
    `nsid` is the namespace's ID as seen from the root namespace. `owner` is the object for which this daemon
    has created the namespace, and `external` is the node that has joined another program's namespace.

    `groups` is the bit mask of the events to receive, or 0 for no events.
    """

    nsid: int | None = None
    identity: tuple[int, int] = (0, 0)  # The driver sets this for a named namespace.
    owner: Owner | None = None
    external: Owner | None = None

    def __init__(self, groups: int, protocol: int = socket.NETLINK_ROUTE) -> None:
        self.events = _open_socket(groups, protocol)
        self.events.setblocking(False)
        self._requests = _open_socket(0, protocol)
        self._requests.settimeout(REPLY_TIMEOUT)
        self._requests.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
        self._requests.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
        self._sequence = 0
        buffer_size = self._requests.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
        self._max_batch = buffer_size // ACKNOWLEDGEMENT_BYTES

    @classmethod
    def inside(cls, descriptor: int) -> Channel:
        """Enter the network namespace that a file descriptor refers to, and open netlink sockets there.

        The calling thread stays in the namespace, so use a temporary thread (`run_in_thread`). Raises
        OSError.
        """
        os.setns(descriptor, os.CLONE_NEWNET)
        return cls(NAMESPACE_EVENTS)

    def subscribe(self) -> None:
        """Subscribe to the netlink events for the namespace's links, addresses, routes and qdiscs.

        Earlier events are not delivered, so read the state of the namespace after this call.
        """
        (port, _) = self.events.getsockname()
        self.events.bind((port, NAMESPACE_EVENTS))

    def filter_dumps(self) -> None:
        """Let the kernel select the entries of a dump by the header of the request, which saves time."""
        self._requests.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)

    def close(self) -> None:
        self.events.close()
        self._requests.close()

    def fileno(self) -> int:
        """Return the file descriptor of a socket in this namespace, for use with ioctl(2)."""
        return self._requests.fileno()

    def index(self, device: str) -> int:
        """Return the ifindex of a device. Raises OSError if the device does not exist."""
        return kernel.interface_index(self.fileno(), device)

    def run(self, requests: Sequence[bytes]) -> list[OSError | None]:
        """Send the requests, and return an error or None for each request, in order.

        Raises ApplyError if the kernel does not reply in time.
        """
        replies: list[OSError | None] = []
        start = 0
        while start < len(requests):
            stop = min(_end_of_batch(requests, start), start + self._max_batch)
            replies += self._run_batch(requests[start:stop])
            start = stop
        return replies

    def _run_batch(self, requests: Sequence[bytes]) -> list[OSError | None]:
        first = self._sequence + 1
        self._sequence += len(requests)
        self._send(requests, first)
        replies: dict[int, OSError | None] = {}
        while len(replies) < len(requests):
            for kind, flags, sequence, body in messages(self._receive()):
                if kind == NLMSG_ERROR and sequence >= first:
                    replies[sequence] = parse_error(flags, body)
        return [replies[sequence] for sequence in range(first, first + len(requests))]

    def ask(self, request: bytes) -> bytes:
        """Send one request and return the body of the reply. Raises OSError if the kernel refuses."""
        self._sequence += 1
        self._send([request], self._sequence)
        reply = b""
        while True:
            for kind, flags, sequence, body in messages(self._receive()):
                if sequence != self._sequence:
                    continue
                if kind != NLMSG_ERROR:
                    reply = body
                    continue
                # NLMSG_ERROR ends the exchange. Without an error number, it is the acknowledgement.
                error = parse_error(flags, body)
                if error is not None:
                    raise error
                return reply

    def dump(self, kind: int) -> list[bytes]:
        """List all links, addresses, routes or qdiscs, and return the message bodies. Raises ApplyError."""
        return self.dump_by(dump(kind))

    def dump_by(self, request: bytes) -> list[bytes]:
        """Send a dump request, and return the bodies of the replies. Raises ApplyError."""
        while True:
            bodies, interrupted = self._dump(request)
            if not interrupted:
                return bodies

    def _dump(self, request: bytes) -> tuple[list[bytes], bool]:
        """Run one dump, and return the message bodies and whether a change interrupted the dump.

        An interrupted dump may omit or repeat entries.
        """
        bodies = []
        interrupted = False
        for kind, flags, body in self._dump_replies(request, "network devices"):
            if kind != NLMSG_DONE:
                bodies.append(body)
            if flags & NLM_F_DUMP_INTR:
                interrupted = True
        return bodies, interrupted

    def stream(self, request: bytes, subject: str) -> Iterator[bytes]:
        """Yield the bodies of a large dump as they arrive, even if it is interrupted. Raises ApplyError.

        `subject` names the listed objects in the error message.
        """
        return (body for kind, _, body in self._dump_replies(request, subject) if kind != NLMSG_DONE)

    def _dump_replies(self, request: bytes, subject: str) -> Iterator[tuple[int, int, bytes]]:
        """Yield the type, the flags and the body of each reply to a dump request, including NLMSG_DONE."""
        self._sequence += 1
        self._send([request], self._sequence)
        while True:
            for kind, flags, sequence, body in messages(self._receive()):
                if sequence != self._sequence:
                    continue
                error = parse_error(flags, body) if kind == NLMSG_ERROR else None
                if error is not None:
                    raise ApplyError(f"the kernel refused to list its {subject}: {error.strerror}")
                yield kind, flags, body
                if kind == NLMSG_DONE:
                    return

    def _send(self, requests: Sequence[bytes], sequence: int) -> None:
        buffer = bytearray()
        for request in requests:
            start = len(buffer)
            buffer += request + bytes(-len(request) % 4)
            pack_into("=I", buffer, start + _SEQUENCE_OFFSET, sequence)
            sequence += 1
        self._requests.send(buffer)

    def _receive(self) -> bytes:
        try:
            return self._requests.recv(MAX_DATAGRAM_BYTES)
        except TimeoutError as error:
            raise ApplyError(
                f"the kernel did not reply to a netlink request within {REPLY_TIMEOUT:.0f} seconds"
            ) from error
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            raise ApplyError(
                "the kernel's replies to netlink requests did not fit into the receive buffer"
            ) from error

    def drain(self, on_event: Callable[[int, bytes], None]) -> bool:
        """Pass the type and body of each queued event to the callback `on_event`.

        Return True if the kernel has dropped events because the receive buffer was full.
        """
        dropped = False
        while True:
            try:
                data = self.events.recv(MAX_DATAGRAM_BYTES)
            except BlockingIOError:
                return dropped
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                dropped = True
                continue
            for kind, _, _, body in messages(data):
                on_event(kind, body)
