"""Detect from libvirt's listening ports whether migrations to this host can use TLS or TCP."""

import os
import socket
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from struct import Struct
from typing import Final

from pyroute2.netlink import NETLINK_SOCK_DIAG, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR
from pyroute2.netlink.diag import SOCK_DIAG_BY_FAMILY

from vswitchctl.model.state.domains import Transport

PORTS: Final[tuple[tuple[int, Transport], ...]] = ((16514, "tls"), (16509, "tcp"))
"""The TCP ports of libvirt's transports, in order of preference (src/remote/remote_driver.h)."""

_LISTEN: Final = 1 << 10
"""The bit mask for the socket state TCP_LISTEN (include/net/tcp_states.h)."""

# These are nlmsghdr, inet_diag_req_v2 and the start of inet_diag_msg (sock_diag(7)).
_HEADER: Final = Struct("=IHH8x")
_REQUEST: Final = Struct("=BBxxI48x")
_SOCKET: Final = Struct("!4xH2x16s")

_ADDRESS_BYTES: Final = {socket.AF_INET: 4, socket.AF_INET6: 16}


def transport() -> Transport:
    """Return the transport on which libvirt accepts remote clients: 'tls', 'tcp', or '' for none."""
    listening = set(_listening_ports())
    return next((name for port, name in PORTS if port in listening), "")


def _listening_ports() -> Iterator[int]:
    """Yield the port of each listening TCP socket that is not bound to a loopback address."""
    for family, address_bytes in _ADDRESS_BYTES.items():
        for body in _dump_listeners(family):
            port, address = _SOCKET.unpack_from(body)
            if not ip_address(address[:address_bytes]).is_loopback:
                yield port


def _dump_listeners(family: int) -> Iterator[bytes]:
    """Ask the kernel directly, because each status check needs this, and pyroute2 would take 3 ms."""
    header = _HEADER.pack(_HEADER.size + _REQUEST.size, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST | NLM_F_DUMP)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as diag:
        diag.send(header + _REQUEST.pack(family, socket.IPPROTO_TCP, _LISTEN))
        data = b""
        while True:
            data = data or diag.recv(1 << 16)
            length, kind, _ = _HEADER.unpack_from(data)
            body = data[_HEADER.size : length]
            data = data[length:]
            if kind == NLMSG_DONE:
                return
            if kind == NLMSG_ERROR:
                number = -int.from_bytes(body[:4], sys.byteorder, signed=True)
                raise OSError(number, os.strerror(number))
            yield body
