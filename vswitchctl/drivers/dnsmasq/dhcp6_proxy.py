"""Relay DHCPv6 messages between the clients of a network and dnsmasq.

The proxy rewrites the messages (see `dhcp6_messages.py`). Neither the proxy nor dnsmasq stores a DHCPv6
lease, so a client does not notice a restart or a migration.

The proxy runs in the keeper, so clients get no replies while the keeper is down.
"""

import asyncio
import errno
import logging
import os
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv6Address
from itertools import chain
from typing import Final, NamedTuple

from vswitchctl.drivers.dnsmasq import dhcp6_messages as messages
from vswitchctl.drivers.dnsmasq import request_filter as frames
from vswitchctl.drivers.dnsmasq.client_sockets import HOP_LIMIT, ClientSockets, checksum
from vswitchctl.drivers.dnsmasq.instance import DEVICE, Instance
from vswitchctl.drivers.dnsmasq.reservations import Reservations
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.kernel import interface_index
from vswitchctl.drivers.netns import enter
from vswitchctl.errors import UserError

LOG = logging.getLogger(__name__)

ALL_SERVERS: Final = "ff02::1:2"
"""The multicast address of all DHCPv6 relay agents and servers (RFC 8415 section 7.1)."""

MAX_PENDING_REQUESTS: Final = 256
MAX_REPLY_BYTES: Final = 65535
WARNING_INTERVAL: Final = 60.0

# The UDP ports of DHCPv6 clients and servers (RFC 8415 section 7.2).
CLIENT_PORT = 546
SERVER_PORT = 547

DHCP6_MESSAGES: Final = (
    *frames.require(bpf.LOAD_HALF, frames.ETHERTYPE, frames.IPV6),
    *frames.require(bpf.LOAD_BYTE, frames.IPV6_NEXT_HEADER, socket.IPPROTO_UDP),
    # The first word of the UDP header holds the source port and the destination port.
    *frames.require(bpf.LOAD_WORD, frames.IPV6_PAYLOAD, (CLIENT_PORT << 16) | SERVER_PORT),
)
"""These BPF instructions accept only the DHCPv6 messages that clients send to a server."""


class Client(NamedTuple):
    """The MAC address and the IPv6 source address of a DHCPv6 client."""

    mac: bytes
    address: bytes


class _PendingRequest(NamedTuple):
    """A request that has been forwarded to dnsmasq and awaits its reply."""

    client: Client
    request: messages.Request
    reserved: messages.Reserved


class Dhcp6Proxy:
    """A proxy between DHCPv6 clients and one dnsmasq. It leaves retransmission to the clients."""

    def __init__(self, instance: Instance, clients: ClientSockets) -> None:
        self._instance = instance
        self._clients = clients
        self._reservations = Reservations(instance.directory)
        self._pending: dict[bytes, _PendingRequest] = {}
        self._relay: socket.socket | None = None
        self._next_warning = 0.0
        self._next_decline_warning = 0.0

    async def run(self) -> None:
        """Forward the clients' DHCPv6 messages to dnsmasq until the task is cancelled."""
        try:
            while True:
                try:
                    mac, frame = await self._clients.receive()
                    self._forward(mac, frame)
                except struct.error as error:
                    LOG.debug("dropped a malformed DHCPv6 message in %s: %s", self._instance.namespace, error)
                except (OSError, UserError) as error:
                    self._close_relay()
                    self._warn(error)
        finally:
            self._close_relay()

    def _forward(self, mac: bytes, frame: bytes) -> None:
        client = Client(mac, frame[frames.IPV6_SOURCE : frames.IPV6_SOURCE + 16])
        datagram = frame[frames.IPV6_PAYLOAD :]
        udp_length = int.from_bytes(datagram[4:6])  # The length follows the two ports.
        request = messages.parse_request(datagram[frames.UDP_HEADER : udp_length])
        self._reservations.refresh()
        if request is None or not self._reservations.subnets:
            return
        reserved = self._reservations.ipv6_by_subnet(client.mac)
        if request.kind == messages.DECLINE:
            self._warn_of_duplicates(mac, request, reserved)
        # dnsmasq chooses the subnet by the link address of the relayed message.
        subnets = self._reservations.subnets
        if reserved:
            first_address = reserved[0][0]
            subnets = [subnet for subnet in subnets if first_address in subnet]
        link = subnets[0].network_address
        token = os.urandom(8)  # dnsmasq repeats the token, which leads from its reply to the request.
        forwarded = messages.relay_forward(request, client.mac, link, token)
        self._current_relay().sendto(forwarded, (ALL_SERVERS, SERVER_PORT))
        self._pending[token] = _PendingRequest(client, request, reserved)
        if len(self._pending) > MAX_PENDING_REQUESTS:
            oldest_token = next(iter(self._pending))
            del self._pending[oldest_token]

    def _reply(self, relay: socket.socket) -> None:
        try:
            token, offer = messages.parse_relay_reply(relay.recv(MAX_REPLY_BYTES))
            if token not in self._pending:
                return
            client, request, reserved = self._pending.pop(token)
            reply = messages.build_reply(request, offer, reserved)
            if reply:
                relay_address, _, _, _ = relay.getsockname()
                packet = _reply_packet(IPv6Address(relay_address).packed, client.address, reply)
                self._clients.send(client.mac, frames.IPV6, packet)
        except (OSError, struct.error) as error:
            self._warn(error)

    def _current_relay(self) -> socket.socket:
        """Return the socket that relays messages to dnsmasq.

        The socket is opened again if the daemon has replaced the service's network device.
        """
        if self._relay:
            _, _, _, bound_device = self._relay.getsockname()
            if bound_device != interface_index(self._relay.fileno(), DEVICE):
                self._close_relay()
        if self._relay is None:
            # A temporary thread opens the socket, because it stays in the namespace afterwards.
            with ThreadPoolExecutor(1) as thread:
                self._relay = thread.submit(_open_relay_socket, self._instance.namespace).result()
            asyncio.get_running_loop().add_reader(self._relay, self._reply, self._relay)
        return self._relay

    def _close_relay(self) -> None:
        if self._relay:
            asyncio.get_running_loop().remove_reader(self._relay)
            self._relay.close()
            self._relay = None

    def _warn_of_duplicates(self, mac: bytes, decline: messages.Request, reserved: messages.Reserved) -> None:
        """Log that a client has found its own address in use (RFC 8415 section 18.3.8)."""
        duplicates = sorted(decline.addresses.intersection(chain.from_iterable(reserved)))
        now = asyncio.get_running_loop().time()
        if duplicates and now >= self._next_decline_warning:
            self._next_decline_warning = now + WARNING_INTERVAL
            LOG.warning(
                "the DHCPv6 client %s of %s has declined its address %s, because another machine uses it",
                mac.hex(":"),
                self._instance.owner,
                ", ".join(map(str, duplicates)),
            )

    def _warn(self, error: Exception) -> None:
        now = asyncio.get_running_loop().time()
        if now >= self._next_warning:
            self._next_warning = now + WARNING_INTERVAL
            LOG.warning("cannot reply to a DHCPv6 client of %s: %s", self._instance.owner, error)


def _reply_packet(source: bytes, destination: bytes, message: bytes) -> bytes:
    """Wrap a DHCPv6 reply in UDP and IPv6 headers.

    The UDP checksum includes a pseudo-header (RFC 8200 section 8.1).
    """
    addresses = source + destination
    length = frames.UDP_HEADER + len(message)
    udp = struct.pack("!HHH", SERVER_PORT, CLIENT_PORT, length)
    pseudo_header = addresses + struct.pack("!HH", length, socket.IPPROTO_UDP)
    udp += checksum(pseudo_header + udp + message)
    version_word = 6 << 28  # The traffic class and the flow label are zero.
    ipv6_header = struct.pack("!IHBB", version_word, length, socket.IPPROTO_UDP, HOP_LIMIT) + addresses
    return ipv6_header + udp + message


def _open_relay_socket(namespace: str) -> socket.socket:
    """Open the socket that relays DHCPv6 messages to dnsmasq, inside dnsmasq's namespace.

    dnsmasq both listens on and replies to UDP port 547. This socket shares the port, and binds to the
    link-local address so that it gets the replies. Sharing requires the dnsmasq option `bind-dynamic`
    (dnsmasq 2.90, src/dhcp6.c, dhcp6_init).
    """
    enter(namespace)
    # Connecting a UDP socket sends nothing, but makes the kernel choose the source address.
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        probe.connect((ALL_SERVERS, SERVER_PORT, 0, socket.if_nametoindex(DEVICE)))
        address, _, _, device = probe.getsockname()
    if not IPv6Address(address).is_link_local:
        raise OSError(errno.EADDRNOTAVAIL, "the link-local address of the service is not ready")
    relay = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        relay.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        relay.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 0)
        relay.bind((address, SERVER_PORT, 0, device))
    except OSError:
        relay.close()
        raise
    return relay
