"""Withdraw the IPv6 default route that a dnsmasq has advertised, which dnsmasq does not do when it stops."""

import socket

from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.ip_numbers import eui64
lazy from vswitchctl import frames


def send_last_advertisement(namespace: str, device: str) -> None:
    """Send a router advertisement with the lifetime 0 (RFC 4861 section 6.2.5). Raises OSError.

    The frame bypasses the IP stack, because the device may have lost its IPv6 addresses already.
    """

    def send() -> None:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
            raw.bind((device, 0))
            *_, mac = raw.getsockname()
            link_local = (0xFE80 << 112) | eui64(int.from_bytes(mac))
            router = frames.Station(mac, link_local.to_bytes(16))
            raw.send(frames.last_router_advertisement(router))

    run_in_namespace(namespace, send)
