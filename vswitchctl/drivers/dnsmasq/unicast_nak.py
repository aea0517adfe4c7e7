"""Send a unicast DHCPNAK to a client that tries to renew an outdated IPv4 address.

dnsmasq sends only a broadcast NAK (RFC 2131 section 4.1), which systemd-networkd 252 misses during a renewal.
Without the unicast NAK, the client would keep the outdated address until it rebinds.
"""

from __future__ import annotations

import fcntl
import logging
import socket
import struct
from typing import Final

from vswitchctl.drivers.dnsmasq import request_filter as frames
from vswitchctl.drivers.dnsmasq.client_sockets import HOP_LIMIT, ClientSockets, checksum
from vswitchctl.drivers.dnsmasq.instance import DEVICE, Instance
from vswitchctl.drivers.dnsmasq.reservations import Reservations
from vswitchctl.drivers.netlink import classic_bpf as bpf

LOG = logging.getLogger(__name__)

# RFC 2131 and RFC 2132 define the DHCP client port and the message and option codes.
# A DHCP message must be at least 300 bytes long (RFC 1542 section 2.1).
_CLIENT_PORT = 68
_BOOTREPLY = 2
_NAK = 6
_SERVER_ID = 54
_MIN_MESSAGE_BYTES = 300
_IPV4_HEADER_BYTES: Final = 20
_SIOCGIFADDR: Final = 0x8915
"""This ioctl returns the first IPv4 address of a device: netdevice(7)."""

RENEWALS: Final = (
    *frames.require(bpf.LOAD_HALF, frames.ETHERTYPE, frames.IPV4),
    *frames.require(bpf.LOAD_BYTE, frames.IPV4_PROTOCOL, socket.IPPROTO_UDP),
    *frames.require(bpf.LOAD_WORD, frames.IPV4_PAYLOAD, _CLIENT_PORT << 16 | frames.DHCP_PORT),
    *frames.require(bpf.LOAD_HALF, frames.OPTIONS, frames.MESSAGE_TYPE << 8 | 1),
    *frames.require(bpf.LOAD_BYTE, frames.OPTIONS + 2, frames.REQUEST),
    bpf.Instruction(bpf.LOAD_WORD, frames.CIADDR),
    bpf.Instruction(bpf.IF_EQUAL, 0, then="drop"),
)
"""A BPF filter that matches DHCPREQUEST messages from clients that already have an IP address."""


async def refuse_outdated_renewals(instance: Instance, clients: ClientSockets) -> None:
    """Send a NAK to each client that renews an outdated address, until the task is cancelled."""
    reservations = Reservations(instance.directory)
    while True:
        try:
            mac, frame = await clients.receive()
            leased = frame[frames.CIADDR : frames.CIADDR + 4]
            reservations.refresh()
            if frame.startswith(mac, frames.CHADDR) and reservations.is_outdated(mac, leased):
                server = fcntl.ioctl(clients, _SIOCGIFADDR, struct.pack("40s", DEVICE.encode()))[20:24]
                clients.send(mac, frames.IPV4, _nak_packet(frame, mac, server, leased))
        except OSError as error:  # A failed unicast NAK is not fatal, as dnsmasq broadcasts its own.
            LOG.debug("cannot send a DHCP NAK in namespace %s: %s", instance.namespace, error)


def _nak_packet(request: bytes, mac: bytes, server: bytes, client: bytes) -> bytes:
    """Build an IPv4 packet that rejects the given DHCP request with a NAK."""
    message = struct.pack("!B7s20x208sI", _BOOTREPLY, request[frames.HTYPE :], mac, frames.MAGIC_COOKIE)
    message += bytes([frames.MESSAGE_TYPE, 1, _NAK, _SERVER_ID, len(server), *server, frames.END])
    length = frames.UDP_HEADER + _MIN_MESSAGE_BYTES
    datagram = struct.pack(f"!HHH2x{_MIN_MESSAGE_BYTES}s", frames.DHCP_PORT, _CLIENT_PORT, length, message)
    header = struct.pack("!BxH4xBB", 0x45, _IPV4_HEADER_BYTES + length, HOP_LIMIT, socket.IPPROTO_UDP)
    return header + checksum(header + server + client) + server + client + datagram
