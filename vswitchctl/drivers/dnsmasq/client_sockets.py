"""Exchange frames with DHCP clients through packet sockets in the namespace of dnsmasq.

The namespace's packet filter drops all DHCPv6 messages. A packet socket still receives them, because it sees
frames before the filter does.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from vswitchctl.drivers.dnsmasq import request_filter as frames
from vswitchctl.drivers.dnsmasq.instance import DEVICE
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction, Line

MAX_FRAME_BYTES: Final = 1514
MAX_EARLY_FRAMES: Final = 1000

LIMIT_INTERVAL: Final = 1.0
MAX_MESSAGES: Final = 20
"""The maximum number of messages from one MAC address in each `LIMIT_INTERVAL`.

The socket filter drops further messages until the interval ends.
"""

MAX_MUTED_CLIENTS: Final = 50
"""The maximum number of MAC addresses that the socket filter can block.

Each address needs four instructions, and a jump in classic BPF can skip at most 255 instructions.
"""

HOP_LIMIT: Final = 64

# These constants from linux/if_ether.h and asm-generic/socket.h are missing in Python.
_ETH_P_ALL = 3


def checksum(data: bytes) -> bytes:
    """Return the Internet checksum (RFC 1071). It is never 0, because 0 means "no checksum" in UDP."""
    return (0xFFFF - int.from_bytes(data + bytes(len(data) % 2)) % 0xFFFF).to_bytes(2)


class ClientSockets:
    """The packet sockets that exchange frames with DHCP clients.

    The sockets belong to the network namespace of the thread that creates the object.
    """

    def __init__(self, selection: Sequence[Line]) -> None:
        """Open the packet sockets for DHCP requests and replies.

        The argument `selection` holds BPF instructions that filter incoming frames. To reject a frame, they
        must jump to the label "drop".
        """
        self._selection = selection
        self._requests = socket.socket(
            socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(_ETH_P_ALL)
        )
        self._replies = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._counts = Counter[bytes]()
        self._muted: list[bytes] = []
        self._timer: asyncio.TimerHandle | None = None
        self._attach_filter()
        with suppress(BlockingIOError):  # Discard the frames that arrived before the filter was attached.
            for _ in range(MAX_EARLY_FRAMES):
                self._requests.recv(1)

    def fileno(self) -> int:
        """Return a socket's file descriptor, for ioctl calls in the network namespace of dnsmasq."""
        return self._replies.fileno()

    def close(self) -> None:
        """Close the sockets."""
        if self._timer:
            self._timer.cancel()
        self._requests.close()
        self._replies.close()

    async def receive(self) -> tuple[bytes, bytes]:
        """Wait for a frame that is within its sender's rate limit. Return the source MAC and the frame."""
        while True:
            # Let the tasks of other networks run, because sock_recv does not yield while frames are queued.
            await asyncio.sleep(0)
            frame = await asyncio.get_running_loop().sock_recv(self._requests, MAX_FRAME_BYTES)
            mac = frame[frames.SOURCE_MAC : frames.ETHERTYPE]
            if self._admit(mac):
                return mac, frame

    def send(self, mac: bytes, ethertype: int, packet: bytes) -> None:
        """Send an IP packet directly to a DHCP client's MAC address, without a neighbour lookup.

        A lookup could find the wrong client, because another client may have the destination IP address.
        """
        self._replies.sendto(packet, (DEVICE, ethertype, 0, 0, mac))

    def _admit(self, mac: bytes) -> bool:
        """Count a DHCP message, and return whether the client is within its rate limit.

        A client that reaches the limit is blocked in the kernel, so that it cannot fill the socket's receive
        queue.
        """
        if not self._counts:
            self._timer = asyncio.get_running_loop().call_later(LIMIT_INTERVAL, self._end_interval)
        self._counts[mac] += 1
        if self._counts[mac] == MAX_MESSAGES and len(self._muted) < MAX_MUTED_CLIENTS:
            self._muted.append(mac)
            self._attach_filter()
        return self._counts[mac] <= MAX_MESSAGES

    def _end_interval(self) -> None:
        self._counts.clear()
        if self._muted:
            self._muted.clear()
            self._attach_filter()

    def _attach_filter(self) -> None:
        bpf.attach(self._requests, bpf.assemble([*self._selection, *_drop_muted(self._muted)]))


def _drop_muted(muted: Iterable[bytes]) -> Iterator[Line]:
    """Yield the last instructions of the socket filter, which drop frames from the `muted` MAC addresses."""
    for mac in muted:
        yield Instruction(bpf.LOAD_WORD, frames.SOURCE_MAC)
        yield Instruction(bpf.IF_EQUAL, int.from_bytes(mac[:4]), otherwise=mac.hex())
        yield Instruction(bpf.LOAD_HALF, frames.SOURCE_MAC + 4)
        yield Instruction(bpf.IF_EQUAL, int.from_bytes(mac[4:]), then="drop")
        yield mac.hex()
    yield Instruction(bpf.RETURN, MAX_FRAME_BYTES)
    yield "drop"
    yield Instruction(bpf.RETURN, 0)
