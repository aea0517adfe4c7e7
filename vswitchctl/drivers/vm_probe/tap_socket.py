"""A packet socket that sends frames to VMs, and receives their ARP and neighbour discovery frames.

Linux passes a frame to packet sockets before tc filters, bridges and Open vSwitch see it (net/core/dev.c,
__netif_receive_skb_core). The socket therefore also receives the frames that port security drops.
"""

import fcntl
import socket
import struct
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.drivers.socket_buffers import set_buffer

# These numbers are from linux/if_ether.h, linux/if_packet.h and linux/sockios.h.
ETH_P_ALL = 0x0003
_ETH_P_ARP = 0x0806
_ETH_P_IPV6 = 0x86DD
SOL_PACKET = 263
_PACKET_STATISTICS = 6
_PACKET_QDISC_BYPASS = 20
_SIOCGIFMTU: Final = 0x8921

_ETHERTYPE_OFFSET = 12
_NEXT_HEADER_OFFSET = 20
_ICMPV6_TYPE_OFFSET = 54

# These are ICMPv6 types.
_ECHO_REPLY = 129
_ROUTER_ADVERTISEMENT: Final = 134
_SOLICITATION = 135
_ADVERTISEMENT = 136

MAX_FRAME_BYTES: Final = 128
MAX_BUFFER_BYTES: Final = 8 << 20
"""The size of the socket's receive buffer, which holds the replies of several thousand VMs."""

DISCOVERY_FILTER: Final = bpf.assemble(
    [
        Instruction(bpf.LOAD_WORD, bpf.PACKET_TYPE),
        Instruction(bpf.IF_EQUAL, socket.PACKET_OUTGOING, then="ignore"),
        Instruction(bpf.LOAD_HALF, _ETHERTYPE_OFFSET),
        Instruction(bpf.IF_EQUAL, _ETH_P_ARP, then="receive"),
        Instruction(bpf.IF_EQUAL, _ETH_P_IPV6, otherwise="ignore"),
        Instruction(bpf.LOAD_BYTE, _NEXT_HEADER_OFFSET),
        Instruction(bpf.IF_EQUAL, socket.IPPROTO_ICMPV6, otherwise="ignore"),
        Instruction(bpf.LOAD_BYTE, _ICMPV6_TYPE_OFFSET),
        Instruction(bpf.IF_EQUAL, _ECHO_REPLY, then="receive"),
        Instruction(bpf.IF_EQUAL, _ROUTER_ADVERTISEMENT, then="receive"),
        Instruction(bpf.IF_EQUAL, _SOLICITATION, then="receive"),
        Instruction(bpf.IF_EQUAL, _ADVERTISEMENT, otherwise="ignore"),
        "receive",
        Instruction(bpf.RETURN, MAX_FRAME_BYTES),
        "ignore",
        Instruction(bpf.RETURN, 0),
    ]
)


class TapSocket:
    """A packet socket that serves all network devices of the host. The methods may raise OSError."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        try:
            bpf.attach(self._socket, DISCOVERY_FILTER)
            # Probes bypass the device's qdisc, so that a rate limit cannot delay them.
            self._socket.setsockopt(SOL_PACKET, _PACKET_QDISC_BYPASS, 1)
            set_buffer(self._socket, socket.SO_RCVBUF, MAX_BUFFER_BYTES)
        except OSError:
            self.close()
            raise

    def send(self, device: str, frames: Iterable[bytes]) -> None:
        """Send frames to the VM behind a TAP device."""
        self._socket.settimeout(0)
        # Sending fails if the device is missing, down or congested. The VM then counts as not replying.
        with suppress(OSError):
            for frame in frames:
                self._socket.sendto(frame, (device, 0))

    def receive(self, deadline: float) -> Iterator[tuple[str, bytes]]:
        """Yield each received frame with the name of its device, until the monotonic time `deadline`."""
        while (seconds := deadline - time.monotonic()) > 0:
            self._socket.settimeout(seconds)
            try:
                frame, (device, *_) = self._socket.recvfrom(MAX_FRAME_BYTES)
            except TimeoutError:
                return
            yield device, frame

    def has_lost_frames(self) -> bool:
        return has_lost_frames(self._socket)

    def close(self) -> None:
        self._socket.close()


def has_lost_frames(packet_socket: socket.socket) -> bool:
    """Check whether a socket's receive buffer has overflowed since the last call."""
    _, drops = struct.unpack("II", packet_socket.getsockopt(SOL_PACKET, _PACKET_STATISTICS, 8))
    return bool(drops)


def read_mtus(devices: Iterable[str]) -> dict[str, int]:
    """Return the MTU of each device that exists."""
    mtus = {}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for device in devices:
            with suppress(OSError):
                # In struct ifreq, the MTU follows the 16 bytes of the name.
                request = fcntl.ioctl(control, _SIOCGIFMTU, struct.pack("16s24x", device.encode()))
                (mtus[device],) = struct.unpack_from("i", request, 16)
    return mtus
