"""Parse OVSDB server addresses in the syntax of ovsdb(7), and require TLS between hosts."""

import re
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Literal, NamedTuple, cast

from vswitchctl.errors import UserError
from vswitchctl.model.identifiers import split_socket_address

MEMBER_PORT = 6643
"""The default TCP port for traffic between the members of a database cluster.

Open vSwitch does not define a port for this purpose.
"""

_ADDRESS_PATTERN = re.compile(
    r"""
    (?:(?P<protocol>tcp|ssl):)?
    (?:
        \[(?P<bracketed>[^]]+)\]
        | (?P<ipv4>[^:]+)
        | (?P<bare_ipv6>[^][]+:[^][]*:[^][]*)  # This has at least two colons and no brackets.
    )
    (?::(?P<port>[0-9]{1,5}))?
    """,
    re.VERBOSE,
)
"""Matches an OVSDB server address such as 'ssl:192.0.2.1:6643'. Protocol and port are optional."""


class ServerAddress(NamedTuple):
    """An address where a database server listens."""

    protocol: Literal["tcp", "ssl"]
    address: IPv4Address | IPv6Address
    port: int

    @property
    def host(self) -> str:
        """Return the IP address as text. An IPv6 address is put in brackets, so that a port can follow."""
        return f"[{self.address}]" if self.address.version == 6 else str(self.address)

    @property
    def passive(self) -> str:
        """Return the address in the syntax for a listening server, such as 'pssl:6640:192.0.2.1'."""
        return f"p{self.protocol}:{self.port}:{self.host}"

    @property
    def private(self) -> bool:
        """Check whether the connection uses TLS or loopback, which prevents eavesdropping and tampering."""
        return self.protocol == "ssl" or self.address.is_loopback

    def __str__(self) -> str:
        return f"{self.protocol}:{self.host}:{self.port}"


def parse_server_address(text: str) -> ServerAddress:
    """Parse a server address such as 'ssl:198.51.100.7:6640', or raise ValueError if it is invalid.

    Host names are rejected, because DNS would then control which server is contacted.
    """
    match = _ADDRESS_PATTERN.fullmatch(text)
    parts = match.groupdict() if match else {}
    protocol = parts.get("protocol")
    address = parts.get("bracketed") or parts.get("ipv4")
    port = parts.get("port")
    if not protocol or not address or not port or not 0 < int(port) < 65536:
        raise ValueError(
            "write the address as ssl:ADDRESS:PORT, for example ssl:198.51.100.7:6640 or "
            "ssl:[2001:db8::7]:6640"
        )
    return ServerAddress(cast(Literal["tcp", "ssl"], protocol), ip_address(address), int(port))


def member_address(text: str) -> ServerAddress:
    """Parse the address of a database cluster member, or raise UserError if it is invalid.

    '192.0.2.1' is short for 'ssl:192.0.2.1:6643'. Host names are not allowed, because all members share the
    stored address.
    """
    try:
        server = _parse_member_address(text)
    except ValueError as error:
        raise UserError(
            f"'{text}' is not a valid address for a cluster member",
            f"write an IP address such as 192.0.2.1 or ssl:192.0.2.1:{MEMBER_PORT}",
        ) from error
    check_private_way(str(server))
    return server


def _parse_member_address(text: str) -> ServerAddress:
    """Parse an address whose protocol and port are optional, or raise ValueError if it is invalid."""
    match = _ADDRESS_PATTERN.fullmatch(text)
    if match is None:
        raise ValueError
    server = ServerAddress(
        protocol=cast(Literal["tcp", "ssl"], match["protocol"] or "ssl"),
        address=ip_address(match["bracketed"] or match["ipv4"] or match["bare_ipv6"]),
        port=int(match["port"] or MEMBER_PORT),
    )
    if not 0 < server.port < 65536 or server.address.is_unspecified or server.address.is_multicast:
        raise ValueError
    return server


def check_private_way(remote: str) -> None:
    """Raise UserError if a connection to the OVSDB address would leave this host without TLS."""
    match = re.fullmatch(r"tcp:(?:\[(?P<bracketed>[^]]+)\]|(?P<plain>[^:]+)):[0-9]+", remote)
    if match is None:
        return
    try:
        is_loopback = ip_address(match["bracketed"] or match["plain"]).is_loopback
    except ValueError:
        is_loopback = False
    if not is_loopback:
        raise UserError(
            f"a connection to {remote} would send unencrypted data over the network",
            f"write ssl:{remote.removeprefix('tcp:')}",
        )


def hosts_of(remote: str) -> list[str]:
    """Return the IP addresses in a server list such as 'ssl:192.0.2.1:6641,ssl:[2001:db8::2]:6641'."""
    hosts = []
    for server in remote.split(","):
        _protocol, _, address = server.partition(":")
        hosts.append(split_socket_address(address).host.strip("[]"))
    return hosts
