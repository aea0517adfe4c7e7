"""Send a unicast DHCPNAK to a client that tries to renew an outdated IPv4 address.

dnsmasq sends only a broadcast NAK (RFC 2131 section 4.1), which systemd-networkd 252 misses during a renewal.
Without the unicast NAK, the client would keep the outdated address until it rebinds.
"""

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
_IPV4_VERSION_AND_LENGTH: Final = 0x45
_SIOCGIFADDR: Final = 0x8915
"""This ioctl returns the first IPv4 address of a device: netdevice(7)."""

RENEWALS: Final = (
    *frames.require(bpf.LOAD_HALF, frames.ETHERTYPE, frames.IPV4),
    *frames.require(bpf.LOAD_BYTE, frames.IPV4_PROTOCOL, socket.IPPROTO_UDP),
    *frames.require(bpf.LOAD_WORD, frames.IPV4_PAYLOAD, (_CLIENT_PORT << 16) | frames.DHCP_PORT),
    # The first option must be the message type, with a length of 1 and the value DHCPREQUEST.
    *frames.require(bpf.LOAD_HALF, frames.OPTIONS, (frames.MESSAGE_TYPE << 8) | 1),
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
            is_for_sender = frame.startswith(mac, frames.CHADDR)
            if is_for_sender and reservations.is_outdated(mac, leased):
                server = _server_address(clients)
                clients.send(mac, frames.IPV4, _nak_packet(frame, mac, server, leased))
        except OSError as error:  # A failed unicast NAK is not fatal, as dnsmasq broadcasts its own.
            LOG.debug("cannot send a DHCP NAK in namespace %s: %s", instance.namespace, error)


def _server_address(clients: ClientSockets) -> bytes:
    """Return the first IPv4 address of the service's device."""
    ifreq = fcntl.ioctl(clients, _SIOCGIFADDR, struct.pack("40s", DEVICE.encode()))
    return ifreq[20:24]  # The address follows the device's name (16 bytes), the family and the port.


def _nak_message(request: bytes, mac: bytes, server: bytes) -> bytes:
    """Build a DHCPNAK in the format of RFC 2131 section 2."""
    # The fields htype, hlen, hops and xid are copied, and those from secs to giaddr are zero.
    copied = request[frames.HTYPE : frames.HTYPE + 7]
    # The MAC address is padded to fill the fields chaddr, sname and file.
    fixed_part = struct.pack("!B7s20x208sI", _BOOTREPLY, copied, mac, frames.MAGIC_COOKIE)
    type_option = bytes([frames.MESSAGE_TYPE, 1, _NAK])
    server_option = bytes([_SERVER_ID, len(server)]) + server
    return fixed_part + type_option + server_option + bytes([frames.END])


def _nak_packet(request: bytes, mac: bytes, server: bytes, client: bytes) -> bytes:
    """Build an IPv4 packet that rejects the given DHCP request with a NAK."""
    message = _nak_message(request, mac, server).ljust(_MIN_MESSAGE_BYTES, b"\0")
    udp_length = frames.UDP_HEADER + _MIN_MESSAGE_BYTES
    udp_header = struct.pack("!HHH2x", frames.DHCP_PORT, _CLIENT_PORT, udp_length)  # It has no checksum.
    ip_length = _IPV4_HEADER_BYTES + udp_length
    ip_start = struct.pack("!BxH4xBB", _IPV4_VERSION_AND_LENGTH, ip_length, HOP_LIMIT, socket.IPPROTO_UDP)
    addresses = server + client
    ip_header = ip_start + checksum(ip_start + addresses) + addresses
    return ip_header + udp_header + message
