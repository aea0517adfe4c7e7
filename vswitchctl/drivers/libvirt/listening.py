"""Detect from libvirt's listening ports whether migrations to this host can use TLS or TCP."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

from pyroute2.netlink.diag import DiagSocket

from vswitchctl.model.state.domains import Transport

PORTS: Final[tuple[tuple[int, Transport], ...]] = ((16514, "tls"), (16509, "tcp"))
"""The TCP ports of libvirt's transports, in order of preference (src/remote/remote_driver.h)."""

_LISTEN: Final = 1 << 10
"""The bit mask for the socket state TCP_LISTEN (include/net/tcp_states.h)."""


def transport() -> Transport:
    """Return the transport on which libvirt accepts remote clients: 'tls', 'tcp', or '' for none."""
    listening = set(_listening_ports())
    return next((name for port, name in PORTS if port in listening), "")


def _listening_ports() -> Iterator[int]:
    """Yield the port of each listening TCP socket that is not bound to a loopback address."""
    with DiagSocket() as diag:
        diag.bind()
        for family in (socket.AF_INET, socket.AF_INET6):
            for sock in diag.get_sock_stats(family=family, states=_LISTEN):
                if not ip_address(sock["idiag_src"]).is_loopback:
                    yield sock["idiag_sport"]
