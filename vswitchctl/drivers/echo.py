"""Ping addresses, and measure the path MTU with ICMP echo requests that must not be fragmented."""

import os
import selectors
import socket
import struct
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, suppress
from ipaddress import ip_address
from typing import Final

from vswitchctl.frames import echo_request
from vswitchctl.model.state.host_facts import PingResult
from vswitchctl.runtime.time_scale import scaled

ECHO_TIMEOUT: Final = scaled(1.0)
ROUND_INTERVAL: Final = scaled(0.05)
REPEAT_ROUNDS: Final = 4
"""An unanswered echo request is sent again after this many polling intervals."""

# The socket options for path MTU discovery, and their value `PROBE` (see ip(7) and ipv6(7)). With `PROBE`,
# the kernel never fragments a packet and ignores the cached path MTU.
IP_MTU_DISCOVER = 10
IPV6_MTU_DISCOVER = 23
PROBE = 3

REPLY: Final = {4: 0, 6: 129}
"""The ICMP type of an echo reply for each IP version (RFC 792, and RFC 4443 section 4)."""

IP_HEADER: Final = {4: 20, 6: 40}
_ICMP: Final = struct.Struct("!BBHHH")


def ping_addresses(sizes: Mapping[str, int]) -> dict[str, PingResult]:
    """Ping several IP addresses in parallel, and measure the path MTU to each address.

    `sizes` maps each address to its expected path MTU in bytes. The function returns early if every address
    replies to a packet of that size. Raises OSError if the process may not open an ICMP socket.
    """
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        pingers = [stack.enter_context(closing(_Pinger(*target))) for target in sizes.items()]
        for pinger in pingers:
            selector.register(pinger.socket, selectors.EVENT_READ, pinger)
        for number in range(round(ECHO_TIMEOUT / ROUND_INTERVAL)):
            for key in selector.get_map().values():
                key.data.send(repeat=number % REPEAT_ROUNDS == 0)
            end = time.monotonic() + ROUND_INTERVAL
            while selector.get_map():
                remaining = end - time.monotonic()
                if remaining <= 0:
                    break
                for key, _ in selector.select(remaining):
                    key.data.receive()
                    if key.data.result.whole:
                        selector.unregister(key.fileobj)
        return {address: pinger.result for address, pinger in zip(sizes, pingers, strict=True)}


class _Pinger:
    """Measures the path MTU to one IP address with ICMP echo requests of different sizes.

    The sequence number of a request is set to its packet size, so a reply shows which size got through.
    """

    def __init__(self, address: str, size: int) -> None:
        self._version = ip_address(address).version
        self._size = size
        self._identifier = int.from_bytes(os.urandom(2))
        self._largest = self._searched_from = 0
        self.socket = _open_socket(self._version)
        # Connecting fails if there is no route. The address then counts as unreachable.
        with suppress(OSError):
            self.socket.connect((address, 0))

    @property
    def result(self) -> PingResult:
        return PingResult(self._largest > 0, self._largest >= self._size, self._largest)

    def close(self) -> None:
        self.socket.close()

    def send(self, repeat: bool) -> None:
        if repeat or self._searched_from != self._largest:
            self._searched_from = self._largest
            for size in self._sizes():
                # Treat a ping as lost if it cannot be sent, for example because it exceeds the MTU.
                with suppress(OSError):
                    self.socket.send(self._request(size))

    def _sizes(self) -> Iterator[int]:
        """Yield the packet sizes for the next round of pings, largest first.

        ICMP rate limits tend to drop the last pings of a round. Losing the largest ping would make the path
        MTU appear too small.
        """
        yield self._size
        if not self._largest:
            yield IP_HEADER[self._version] + _ICMP.size
            return
        # Try pings that are 1, 2, 4, 8, ... bytes larger than the largest ping that got a reply.
        # Each round of pings at least halves the range of possible path MTU values.
        steps = (self._size - self._largest - 1).bit_length()
        yield from (self._largest + (1 << step) for step in reversed(range(steps)))

    def _request(self, size: int) -> bytes:
        payload = bytes(max(0, size - IP_HEADER[self._version] - _ICMP.size))
        return echo_request(self._version, self._identifier, size, payload)

    def receive(self) -> None:
        is_raw = self.socket.type == socket.SOCK_RAW
        with suppress(OSError, struct.error):  # Ignore ICMP errors and truncated packets.
            data = self.socket.recv(128)
            # Skip the IP header, which a raw IPv4 socket includes in the received data (raw(7)).
            offset = (data[0] & 0x0F) * 4 if is_raw and self._version == 4 else 0
            kind, _, _, identifier, size = _ICMP.unpack_from(data, offset)
            # A raw socket also receives other programs' ping replies, so check the ICMP identifier.
            # An unprivileged ping socket receives only the replies to its own requests.
            if kind == REPLY[self._version] and (identifier == self._identifier or not is_raw):
                self._largest = max(self._largest, min(size, self._size))


def _open_socket(version: int) -> socket.socket:
    """Open an unprivileged ICMP socket for pings, or fall back to a raw socket.

    The sysctl `net.ipv4.ping_group_range` may forbid unprivileged ICMP sockets (see icmp(7)).
    """
    if version == 4:
        family = socket.AF_INET
        protocol = socket.IPPROTO_ICMP
        option = socket.IPPROTO_IP, IP_MTU_DISCOVER
    else:
        family = socket.AF_INET6
        protocol = socket.IPPROTO_ICMPV6
        option = socket.IPPROTO_IPV6, IPV6_MTU_DISCOVER
    try:
        sock = socket.socket(family, socket.SOCK_DGRAM, protocol)
    except PermissionError:
        sock = socket.socket(family, socket.SOCK_RAW, protocol)
    sock.setsockopt(*option, PROBE)
    sock.setblocking(False)
    return sock
