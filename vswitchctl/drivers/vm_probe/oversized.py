"""Notice the packets of a VM that exceed the MTU of its network.

Nothing tells the host which MTU a guest uses, so a packet socket on the TAP device keeps a few of its long
frames. The kernel discards the others without copying them while the socket's small buffer is full
(packet_rcv in net/packet/af_packet.c).
"""

import errno
import socket
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction, Line
from vswitchctl.drivers.vm_probe.tap_socket import ETH_P_ALL, MAX_FRAME_BYTES, SOL_PACKET
from vswitchctl.pipeline.ip import ETHERNET

# These numbers are from linux/if_packet.h, linux/filter.h and linux/virtio_net.h.
_PACKET_VNET_HDR: Final = 15
_PACKET_IGNORE_OUTGOING: Final = 23
_HAS_VLAN_TAG: Final = 0xFFFFF030
_VNET_HEADER: Final = struct.Struct("=BBHHHH")
_GSO_ECN: Final = 0x80
_GSO_TCP: Final = (1, 4)

_TCP_DATA_OFFSET: Final = 12
_MAX_SAMPLES: Final = 16
_BUFFER_BYTES: Final = 16384


class Limit(NamedTuple):
    """The MTU for the untagged frames from a TAP device, except for those to the MAC addresses `routers`."""

    device: str
    mtu: int
    routers: tuple[str, ...]


def _filter(limit: Limit) -> Iterator[Line]:
    yield Instruction(bpf.LOAD_LENGTH)
    yield Instruction(bpf.IF_GREATER, limit.mtu + ETHERNET, otherwise="ignore")
    yield Instruction(bpf.LOAD_WORD, _HAS_VLAN_TAG)
    yield Instruction(bpf.IF_EQUAL, 0, otherwise="ignore")
    for mac in limit.routers:
        first, last = struct.unpack("!IH", bytes.fromhex(mac.replace(":", "")))
        yield Instruction(bpf.LOAD_WORD, 0)
        yield Instruction(bpf.IF_EQUAL, first, otherwise=f"not {mac}")
        yield Instruction(bpf.LOAD_HALF, 4)
        yield Instruction(bpf.IF_EQUAL, last, then="ignore")
        yield f"not {mac}"
    yield Instruction(bpf.RETURN, MAX_FRAME_BYTES)
    yield "ignore"
    yield Instruction(bpf.RETURN, 0)


def packet_size(sample: bytes) -> int:
    """Return the size on the wire of the IP packets in an untrusted frame with a virtio header, or 0.

    A guest may hand over many TCP segments as one frame, whose header then has the size of their payload.
    """
    _, gso_type, _, payload, tcp_start, _ = _VNET_HEADER.unpack_from(sample)
    frame = sample[_VNET_HEADER.size :].ljust(MAX_FRAME_BYTES, b"\0")
    if gso_type & ~_GSO_ECN in _GSO_TCP and ETHERNET < tcp_start < MAX_FRAME_BYTES - _TCP_DATA_OFFSET:
        tcp_header = 4 * (frame[tcp_start + _TCP_DATA_OFFSET] >> 4)
        return int(tcp_start - ETHERNET + tcp_header + payload)
    if gso_type:
        return 0
    ethertype, ipv4_length, ipv6_payload = struct.unpack_from("!H2xHH", frame, ETHERNET - 2)
    return int({0x0800: ipv4_length, 0x86DD: 40 + ipv6_payload}.get(ethertype, 0))


class Sampler:
    """Samples the long frames of one TAP device. The constructor raises OSError."""

    def __init__(self, limit: Limit) -> None:
        self._limit = limit
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        try:
            bpf.attach(self._socket, bpf.assemble(_filter(limit)))
            self._socket.setsockopt(SOL_PACKET, _PACKET_VNET_HDR, 1)
            self._socket.setsockopt(SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
            self._socket.bind((limit.device, ETH_P_ALL))
        except OSError:
            self.close()
            raise

    @property
    def has_device(self) -> bool:
        """Return False after the device was deleted, even if a new device has its name now."""
        return bool(self._socket.getsockname()[0])

    def read_oversized(self) -> int:
        """Return the size of the largest packet above the MTU since the last call, or 0."""
        largest = 0
        for _ in range(_MAX_SAMPLES):
            try:
                largest = max(largest, packet_size(self._socket.recv(_VNET_HEADER.size + MAX_FRAME_BYTES)))
            except BlockingIOError:
                break
            except OSError as error:
                # The device has been down, or the virtio header cannot describe the frame's offload.
                if error.errno not in (errno.ENETDOWN, errno.EINVAL):
                    raise
        return largest if largest > self._limit.mtu else 0

    def close(self) -> None:
        self._socket.close()
