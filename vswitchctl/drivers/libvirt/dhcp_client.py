"""Request and release the leases of libvirt's DHCP server in place of a VM.

dnsmasq takes such a message from the host itself, as it does from dhcp_release(1). All functions raise
OSError.
"""

import socket
from ipaddress import ip_address, ip_interface
from typing import Final

lazy from os_ken.lib.packet import dhcp

from vswitchctl import frames
from vswitchctl.model.state.domains import LibvirtNetwork

_SERVER_PORT: Final = 67

_DHCPRELEASE: Final = 7
"""The type of the message (RFC 2132 section 9.6)."""


def request_lease(network: LibvirtNetwork, mac: str, address: str, name: str) -> None:
    """Unlike a renewal, this also replaces a lease of another address (SELECTING in dnsmasq's rfc2131.c)."""
    for server in _list_servers(network, address):
        _send(network, server, frames.dhcp_request(mac, address, name, server))


def release_lease(network: LibvirtNetwork, mac: str, address: str) -> None:
    for server in _list_servers(network, address):
        options = [
            dhcp.option(dhcp.DHCP_MESSAGE_TYPE_OPT, bytes([_DHCPRELEASE])),
            dhcp.option(dhcp.DHCP_SERVER_IDENTIFIER_OPT, ip_address(server).packed),
        ]
        message = dhcp.dhcp(dhcp.DHCP_BOOT_REQUEST, mac, dhcp.options(option_list=options), ciaddr=address)
        _send(network, server, bytes(message.serialize()))


def _list_servers(network: LibvirtNetwork, address: str) -> list[str]:
    return [str(own.ip) for own in map(ip_interface, network.addresses) if ip_address(address) in own.network]


def _send(network: LibvirtNetwork, server: str, message: bytes) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, network.bridge.encode())
        sender.sendto(message, (server, _SERVER_PORT))
