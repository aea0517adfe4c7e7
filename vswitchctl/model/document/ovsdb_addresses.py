"""Addresses of OVSDB servers, as ovsdb(7) writes them. Connections that leave the machine need TLS."""

from __future__ import annotations

import re
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Literal, NamedTuple, cast

from vswitchctl.errors import UserError

MEMBER_PORT = 6643
"""Port of the members of a database's cluster for each other; Open vSwitch names no port for this."""

_FORM = re.compile(r"(?:(tcp|ssl):)?(?:\[([^]]+)\]|([^:]+)|([^][]+:[^][]*:[^][]*))(?::([0-9]{1,5}))?")
"""The protocol, an address in brackets, one without a colon, or one of IPv6 alone, and the port."""


class ServerAddress(NamedTuple):
    """An address where a database server listens."""

    protocol: Literal["tcp", "ssl"]
    address: IPv4Address | IPv6Address
    port: int

    @property
    def host(self) -> str:
        """The address as it is written beside a port."""
        return f"[{self.address}]" if self.address.version == 6 else str(self.address)

    @property
    def passive(self) -> str:
        """The same in passive form, for the server that listens there."""
        return f"p{self.protocol}:{self.port}:{self.host}"

    @property
    def private(self) -> bool:
        """Whether the connection is safe from eavesdropping and tampering: by TLS, or on loopback."""
        return self.protocol == "ssl" or self.address.is_loopback

    def __str__(self) -> str:
        return f"{self.protocol}:{self.host}:{self.port}"


def parse_server_address(text: str) -> ServerAddress:
    """Parse 'ssl:198.51.100.7:6640' or 'tcp:...'. Raises ValueError.

    Names are refused, for then DNS would decide where that leads.
    """
    match = _FORM.fullmatch(text)
    protocol, bracketed, short, _, port = match.groups() if match is not None else (None,) * 5
    address = bracketed or short
    if not protocol or not address or not port or not 0 < int(port) < 65536:
        raise ValueError(
            "write the address as ssl:ADDRESS:PORT, for example ssl:198.51.100.7:6640 or "
            "ssl:[2001:db8::7]:6640"
        )
    return ServerAddress(cast(Literal["tcp", "ssl"], protocol), ip_address(address), int(port))


def member_address(text: str) -> ServerAddress:
    """'192.0.2.1' -> ssl:192.0.2.1:6643; protocol and port may be written. Raises UserError.

    Names are refused, for members keep each other's addresses in the database.
    """
    match = _FORM.fullmatch(text)
    try:
        if match is None:
            raise ValueError
        protocol, bracketed, short, long, port = match.groups()
        place = ServerAddress(
            cast(Literal["tcp", "ssl"], protocol or "ssl"),
            ip_address(bracketed or short or long),
            int(port or MEMBER_PORT),
        )
        if not 0 < place.port < 65536 or place.address.is_unspecified or place.address.is_multicast:
            raise ValueError
    except ValueError as error:
        raise UserError(
            f"'{text}' is not a valid address for a cluster member",
            f"write an IP address such as 192.0.2.1 or ssl:192.0.2.1:{MEMBER_PORT}",
        ) from error
    check_private_way(str(place))
    return place


def check_private_way(remote: str) -> None:
    """Raises UserError where a connection to this remote would leave the machine without TLS."""
    address = re.fullmatch(r"tcp:(?:\[([^]]+)\]|([^:]+)):[0-9]+", remote)
    if address is None:
        return
    try:
        local = ip_address(address[1] or address[2]).is_loopback
    except ValueError:
        local = False
    if not local:
        raise UserError(
            f"a connection to {remote} would send unencrypted data over the network",
            f"write ssl:{remote.partition(':')[2]}",
        )


def hosts_of(remote: str) -> list[str]:
    """'ssl:192.0.2.1:6641,ssl:[2001:db8::2]:6641' -> their addresses."""
    return [address.partition(":")[2].rpartition(":")[0].strip("[]") for address in remote.split(",")]
