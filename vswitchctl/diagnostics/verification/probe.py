"""Reachability probe by Ethernet frames, which may arrive where no address leads.

Every endpoint has a socket inside its own network namespace, bound to its own device. A socket stays in the
namespace it was opened in, so one loop serves them all.
"""

from __future__ import annotations

import errno
import secrets
import selectors
import socket
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any, cast

from vswitchctl.diagnostics.verification.reachability import Observations, Pair
from vswitchctl.drivers.netns import enter
from vswitchctl.errors import UserError
from vswitchctl.model.topology import Namespace, Topology
from vswitchctl.time_scale import scaled

SILENCE_TIMEOUT = 1.0
"""Seconds to wait for a packet that should not come; on one host one takes less than a millisecond.

No time limit: on a machine that is many times slower it is long enough, too.
"""
TIMEOUT = scaled(6.0)
"""Seconds to wait for packets that should come: IPv6 addresses take up to 2 s to become usable (RFC 4862)."""
RETRY = 0.2
"""Seconds between two rounds of questions."""

ETHERTYPE = 0x88B5
"""IEEE 802 local experimental ethertype 1 (IEEE 802, table 12-3)."""
MIN_FRAME = 60
"""Octets of the shortest Ethernet frame, without its check sequence (IEEE 802.3 3.2.8)."""
BROADCAST = b"\xff" * 6
BUFFER = 1 << 20

_HEADER, _NAME = 14, 26
"""Octets of an Ethernet header, and with the nonce behind it; the sender's name follows."""

TRANSIENT_ERRORS = {
    errno.EAGAIN,
    errno.ENOBUFS,
    errno.ENETUNREACH,
    errno.EHOSTUNREACH,
    errno.EADDRNOTAVAIL,
    errno.ENETDOWN,
    errno.ECONNREFUSED,
    errno.EPERM,
}
"""Errors where no packet can leave, or not yet: another round follows, or the pair is not reached."""


def observe(
    topology: Topology,
    complete: Callable[[Observations], bool],
    *,
    absent: Collection[str] = (),
    quiet: float = SILENCE_TIMEOUT,
    timeout: float = TIMEOUT,
) -> Observations:
    """Return the frames that the endpoints receive from each other. The topology must be applied.

    `complete` checks whether all expected frames have arrived. The call takes `quiet` seconds if they have
    arrived, and `timeout` seconds otherwise. The namespaces in `absent` are left out.

    Raises UserError if an endpoint's namespace or device is missing, or if the caller is not root.
    """
    with ExitStack() as stack:
        exchange = _Exchange(topology, absent, stack)
        start = time.monotonic()
        while True:
            exchange.round(RETRY)
            observations = Observations(frozenset(exchange.heard))
            if time.monotonic() - start >= (quiet if complete(observations) else timeout):
                return observations


def _open_all(topology: Topology, absent: Collection[str], stack: ExitStack) -> dict[str, socket.socket]:
    """A socket for every endpoint of a namespace. Closed with the stack."""
    sockets = {}
    for name, node in topology.nodes.items():
        if isinstance(node, Namespace) and node.interfaces and name not in absent:
            enter(name)
            for device in node.interfaces:
                sockets[f"{name}:{device}"] = _open(f"{name}:{device}", device, stack)
    return sockets


def _open(end: str, device: str, stack: ExitStack) -> socket.socket:
    """Raises UserError where the device is not there."""
    # Protocol 0 receives nothing; bind() then sets device and ethertype at once, so no other device slips in.
    sock = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
    try:
        sock.bind((device, ETHERTYPE))
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise
        raise UserError(
            f"the network device of endpoint '{end}' is not on this host",
            "to find the cause, run: vswitchctl show",
        ) from None
    sock.setblocking(False)
    for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
        sock.setsockopt(socket.SOL_SOCKET, option, BUFFER)
    return sock


class _Exchange:
    """The frames of one run, which carry its nonce and the sender's name."""

    def __init__(self, topology: Topology, absent: Collection[str], stack: ExitStack) -> None:
        with ThreadPoolExecutor(1) as thread:
            # A network namespace belongs to a thread, and this one ends here.
            self._sockets = thread.submit(_open_all, topology, absent, stack).result()
        self._macs: dict[str, bytes] = {end: sock.getsockname()[4] for end, sock in self._sockets.items()}
        self._nonce = secrets.token_bytes(12)
        self.heard: set[Pair] = set()
        self._selector = stack.enter_context(selectors.DefaultSelector())
        for end, sock in self._sockets.items():
            self._selector.register(sock, selectors.EVENT_READ, end)

    def round(self, seconds: float) -> None:
        """Send every frame, then receive for `seconds`."""
        for end in self._sockets:
            self._send(end)
        end_of_round = time.monotonic() + seconds
        while (remaining := end_of_round - time.monotonic()) > 0:
            for key, _ in self._selector.select(remaining):
                for frame, _ in received(cast(socket.socket, key.fileobj)):
                    self._hear(key.data, frame)

    def _send(self, end: str) -> None:
        own = self._macs[end]
        for mac in {BROADCAST, *self._macs.values()} - {own}:
            frame = mac + own + ETHERTYPE.to_bytes(2, "big") + self._nonce + end.encode() + b"\0"
            with ignore_transient_errors():
                self._sockets[end].send(frame.ljust(MIN_FRAME, b"\0"))

    def _hear(self, end: str, frame: bytes) -> None:
        nonce, name = frame[_HEADER:_NAME], frame[_NAME:]
        if nonce == self._nonce and (sender := name.split(b"\0")[0].decode()) != end:
            self.heard.add((sender, end))


def received(sock: socket.socket) -> Iterator[tuple[bytes, tuple[Any, ...]]]:
    """Everything that waits in the socket, each with its sender's address."""
    while True:
        try:
            yield sock.recvfrom(2048)
        except OSError as error:
            if error.errno not in TRANSIENT_ERRORS:
                raise
            return


@contextmanager
def ignore_transient_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in TRANSIENT_ERRORS:
            raise
