"""One netlink socket in one network namespace: many requests in one write, acknowledgements read after it."""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Sequence
from struct import pack_into

from pyroute2.netlink import NLM_F_DUMP_INTR, rtnl

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.message import NLMSG_DONE, NLMSG_ERROR, dump
from vswitchctl.drivers.netlink.parse import messages, parse_error
from vswitchctl.drivers.syscalls import setns
from vswitchctl.errors import ApplyError
from vswitchctl.time_scale import scaled

SOL_NETLINK, NETLINK_CAP_ACK, NETLINK_EXT_ACK = 270, 10, 11
"""netlink(7)."""

BATCH = 32768
"""Bytes of requests per write: less than the send buffer the kernel gives (net.core.wmem_default)."""

BUFFER = 32 << 20
"""Bytes of receive buffer, for all acknowledgements of a batch or a burst of events. It is a limit: memory is
used only by messages that wait."""

RECEIVE = 65536

TIMEOUT = scaled(10.0)
"""Seconds to wait for the kernel's answer."""

DEVICE_EVENTS = rtnl.RTMGRP_LINK | rtnl.RTMGRP_IPV4_IFADDR | rtnl.RTMGRP_IPV6_IFADDR
ROOT_EVENTS = DEVICE_EVENTS | rtnl.RTMGRP_TC
EVENTS = DEVICE_EVENTS | rtnl.RTMGRP_IPV4_ROUTE | rtnl.RTMGRP_IPV6_ROUTE


def _socket(groups: int, protocol: int) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    sock.setsockopt(socket.SOL_SOCKET, 33, BUFFER)  # SO_RCVBUFFORCE, asm-generic/socket.h
    sock.bind((0, groups))
    return sock


class Channel:
    """Requests and events of the calling thread's network namespace. Not thread-safe.

    nsid: the namespace's id in the driver's namespace, None where it has none. identity: distinguishes it
    from a later namespace of the same name.
    """

    nsid: int | None = None
    identity: tuple[int, int] = (0, 0)

    def __init__(self, groups: int, protocol: int = socket.NETLINK_ROUTE) -> None:
        self.events = _socket(groups, protocol)
        self.events.setblocking(False)
        self._requests = _socket(0, protocol)
        self._requests.settimeout(TIMEOUT)
        self._requests.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
        self._requests.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
        self._sequence = 0

    @classmethod
    def inside(cls, descriptor: int) -> Channel:
        """A channel to the namespace of a descriptor; call this in `run_in_thread`. Raises OSError."""
        setns(descriptor)
        return cls(EVENTS)

    def subscribe(self) -> None:
        """Receive events from now on, where the channel was made without: read the namespace after it."""
        (port, _) = self.events.getsockname()
        self.events.bind((port, EVENTS))

    def close(self) -> None:
        self.events.close()
        self._requests.close()

    def fileno(self) -> int:
        """A socket of this namespace, for ioctls."""
        return self._requests.fileno()

    def index(self, device: str) -> int:
        """The device's ifindex. Raises OSError where there is none."""
        return kernel.interface_index(self.fileno(), device)

    def run(self, requests: Sequence[bytes]) -> list[OSError | None]:
        """Send requests and return the kernel's answer to each, in order. Raises ApplyError on a timeout."""
        answers: list[OSError | None] = []
        start = 0
        while start < len(requests):
            size, stop = 0, start
            while stop < len(requests) and (stop == start or size + len(requests[stop]) <= BATCH):
                size += len(requests[stop]) + 3 & ~3
                stop += 1
            answers += self._batch(requests[start:stop])
            start = stop
        return answers

    def _batch(self, requests: Sequence[bytes]) -> list[OSError | None]:
        first = self._sequence + 1
        self._sequence += len(requests)
        self._send(requests, first)
        answers: dict[int, OSError | None] = {}
        while len(answers) < len(requests):
            for kind, flags, sequence, body in messages(self._receive()):
                if kind == NLMSG_ERROR and sequence >= first:
                    answers[sequence] = parse_error(flags, body)
        return [answers[sequence] for sequence in range(first, first + len(requests))]

    def ask(self, request: bytes) -> bytes:
        """Send one request and return the body of the answer. Raises OSError where refused."""
        self._sequence += 1
        self._send([request], self._sequence)
        answer = b""
        while True:
            for kind, flags, sequence, body in messages(self._receive()):
                if sequence != self._sequence:
                    continue
                if kind != NLMSG_ERROR:
                    answer = body
                    continue
                error = parse_error(flags, body)
                if error is not None:
                    raise error
                return answer

    def dump(self, kind: int) -> list[bytes]:
        """The message bodies of all links, addresses, routes or qdiscs. Raises ApplyError."""
        return self.dump_by(dump(kind))

    def dump_by(self, request: bytes) -> list[bytes]:
        """Send a dump request, and return the bodies of the replies. Raises ApplyError."""
        while True:
            bodies, interrupted = self._dump(request)
            if not interrupted:
                return bodies

    def _dump(self, request: bytes) -> tuple[list[bytes], bool]:
        """(bodies, whether a change interrupted the dump, so that some may be missing or duplicate)."""
        self._sequence += 1
        self._send([request], self._sequence)
        bodies: list[bytes] = []
        interrupted = False
        while True:
            for answer, flags, sequence, body in messages(self._receive()):
                if sequence != self._sequence:
                    continue
                interrupted |= bool(flags & NLM_F_DUMP_INTR)
                if answer == NLMSG_DONE:
                    return bodies, interrupted
                error = parse_error(flags, body) if answer == NLMSG_ERROR else None
                if error is not None:
                    raise ApplyError(f"the kernel refused to list its network devices: {error.strerror}")
                bodies.append(body)

    def _send(self, requests: Sequence[bytes], sequence: int) -> None:
        buffer = bytearray()
        for request in requests:
            size = len(buffer)
            buffer += request + bytes(-len(request) % 4)
            pack_into("=I", buffer, size + 8, sequence)
            sequence += 1
        self._requests.send(buffer)

    def _receive(self) -> bytes:
        try:
            return self._requests.recv(RECEIVE)
        except TimeoutError as error:
            raise ApplyError(
                f"the kernel did not reply to a netlink request within {TIMEOUT:.0f} seconds"
            ) from error
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            raise ApplyError(
                "the kernel's replies to netlink requests did not fit into the receive buffer"
            ) from error

    def drain(self, look: Callable[[int, bytes], None]) -> bool:
        """Call `look` with (type, body) of each waiting event; True where the kernel had to drop some."""
        dropped = False
        while True:
            try:
                data = self.events.recv(RECEIVE)
            except BlockingIOError:
                return dropped
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                dropped = True
                continue
            for kind, _, _, body in messages(data):
                look(kind, body)
