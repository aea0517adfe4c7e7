"""Detect the transport (TLS or TCP) for migrations to this host, by libvirt's listening ports."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

from pyroute2.netlink.diag import DiagSocket

from vswitchctl.model.state.domains import Transport

PORTS: Final[tuple[tuple[int, Transport], ...]] = ((16514, "tls"), (16509, "tcp"))
"""libvirt's ports (src/remote/remote_driver.h), the preferred one first."""

_LISTEN: Final = 1 << 10
"""The state TCP_LISTEN (include/net/tcp_states.h) as a bit."""


def transport() -> Transport:
    """The transport in 'qemu+tls://', '' if libvirt accepts no remote connections."""
    listening = set(_ports())
    return next((name for port, name in PORTS if port in listening), "")


def _ports() -> Iterator[int]:
    """TCP ports that listen on other addresses than loopback."""
    with DiagSocket() as diag:
        diag.bind()
        for family in (socket.AF_INET, socket.AF_INET6):
            for sock in diag.get_sock_stats(family=family, states=_LISTEN):
                if not ip_address(sock["idiag_src"]).is_loopback:
                    yield sock["idiag_sport"]
