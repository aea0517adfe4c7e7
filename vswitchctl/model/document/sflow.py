"""The model of the `sflow` section of the topology file."""

import re
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Annotated, Final, NamedTuple

from pydantic import AfterValidator

from vswitchctl.model.document.declaration import Quantity, key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import ONE_OR_MANY
from vswitchctl.model.document.value_types import Entity

SFLOW_PORT: Final = 6343
"""The default UDP port of a collector (sFlowCollectorPort in RFC 3176)."""

MAX_COLLECTORS: Final = 8

_WITH_PORT: Final = re.compile(r"(?:\[([^]]+)\]|([^:]+))(?::([0-9]{1,5}))?")


class Collector(NamedTuple):
    """The IP address and the UDP port of an sFlow collector."""

    address: IPv4Address | IPv6Address
    port: int

    def __str__(self) -> str:
        host = f"[{self.address}]" if self.address.version == 6 else self.address
        return f"{host}:{self.port}"


def parse_collector(text: str) -> Collector:
    """Parse an IP address with an optional port. Raise ValueError if Open vSwitch could not send to it."""
    match = _WITH_PORT.fullmatch(text)
    if match:
        bracketed, plain, port_text = match.groups()
        host = bracketed or plain
        port = int(port_text or SFLOW_PORT)
    else:
        host = text
        port = SFLOW_PORT
    try:
        address = ip_address(host)
    except ValueError:
        raise InvalidValue(
            "a collector must be an IP address with an optional port",
            'write it as 192.0.2.9, 192.0.2.9:6343 or "[2001:db8::9]:6343"',
        ) from None
    # Python counts the IPv6 loopback address as reserved.
    is_reserved = address.is_reserved and not address.is_loopback
    if address.is_unspecified or address.is_multicast or address.is_link_local or is_reserved or "%" in host:
        raise InvalidValue(
            "a collector needs a unicast address that is not link-local", "write another address"
        )
    if not 0 < port < 65536:
        raise InvalidValue("the collector's UDP port is out of range", "write a port from 1 to 65535")
    return Collector(address, port)


CollectorText = Annotated[str, AfterValidator(lambda text: str(parse_collector(text)))]


class Sflow(Entity):
    """The bridges of the topology send packet samples and port counters to sFlow collectors.

    The samples contain the first bytes of packets of all tenants, and are not encrypted.
    """

    collectors: Annotated[tuple[CollectorText, ...], ONE_OR_MANY] = key(
        placeholder="192.0.2.9",
        examples=["192.0.2.9", "192.0.2.9:6343", "[2001:db8::9]:6343"],
        description=(
            f"The IP addresses of 1 to {MAX_COLLECTORS} collectors, each with an optional UDP port. The "
            f"default port is {SFLOW_PORT}. Every collector receives all samples."
        ),
    )
    sampling: Annotated[int, Quantity("a sampling rate")] = key(
        1000,
        ge=1,
        le=1_000_000,
        description="On average, a bridge samples one out of this number of packets. Default: 1000.",
    )
    polling: Annotated[int, Quantity("a polling interval", "seconds")] = key(
        30,
        ge=1,
        le=3600,
        description="The number of seconds between two reports of a port's counters. Default: 30.",
    )
    header: Annotated[int, Quantity("a header size", "bytes")] = key(
        128,
        ge=32,
        le=512,
        description="The number of bytes that a sample copies from the start of a frame. Default: 128.",
    )
