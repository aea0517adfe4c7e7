"""Keys of a router that translate addresses (NAT): pools, floating addresses, port forwards. No I/O."""

from __future__ import annotations

import re
from ipaddress import AddressValueError, IPv4Address, summarize_address_range
from typing import Annotated, Literal, NamedTuple

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict

from vswitchctl.model.document import patterns, releases
from vswitchctl.model.document.address_ranges import address_range, bounds
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.spellings import ANY_CASE, ONE_OR_MANY
from vswitchctl.model.document.value_types import names_joined_vm

MAX_POOL = 256
"""Maximum number of addresses in a pool: each is a flow, and 64,512 connections to one server."""

_PORTS = re.compile(r"\s*(\d{1,5})\s*(?:-\s*(\d{1,5})\s*)?")


def _ipv4(text: str) -> IPv4Address:
    try:
        return IPv4Address(text.strip())
    except AddressValueError as error:
        raise ValueError(f"not an IPv4 address, e.g. 198.51.100.10: {error}") from error


def _outer_address(value: str) -> str:
    return str(_ipv4(value))


def _pool(value: str) -> str:
    """A range as `address_range` has it, of IPv4 addresses alone."""
    text = address_range(value)
    first, last = bounds(text)
    if first.version != 4:
        raise ValueError("NAT supports only IPv4; write an IPv4 address, e.g. 198.51.100.10")
    if int(last) - int(first) >= MAX_POOL:
        raise ValueError(f"a NAT pool can have at most {MAX_POOL} addresses")
    return text


def _ports(value: object) -> object:
    """8080 -> '8080'; '8000 - 8100' -> '8000-8100'."""
    if isinstance(value, int) and not isinstance(value, bool):
        value = str(value)
    found = _PORTS.fullmatch(value) if isinstance(value, str) else None
    if found is None:
        raise ValueError("a port must be a number or a range, e.g. 443 or '8000-8100'")
    first, last = int(found[1]), int(found[2] or found[1])
    if not 1 <= first <= last <= 65535:
        raise ValueError("ports must be between 1 and 65535, and a range must begin with the lower port")
    return str(first) if first == last else f"{first}-{last}"


OuterAddress = Annotated[str, AfterValidator(_outer_address)]
Pool = Annotated[str, AfterValidator(_pool)]
Ports = Annotated[str, BeforeValidator(_ports)]


class Forward(BaseModel):
    """A port forward.

    The router accepts connections on an outside address and port, and forwards them to an interface. If you
    list several interfaces, the router distributes the connections among them.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    port: Ports = key(
        schema=patterns.PORT,
        examples=[8080, "8000-8100"],
        placeholder="8080",
        description="The outside port or port range to forward, such as 8080 or '8000-8100'.",
    )
    to: Annotated[tuple[str, ...], ONE_OR_MANY] = key(
        min_length=1,
        since=releases.JOINED_VMS,
        since_if=names_joined_vm,
        schema=patterns.TEXT,
        examples=["web1:80", ["web1", "web2"]],
        placeholder='"web1:80"',
        description=(
            "The target of the port forward, as 'node', 'node:interface' or NETWORK/DOMAIN. Append ':PORT' "
            "if the target listens on a different port. If you list several targets, the router "
            "distributes the connections among the targets."
        ),
    )
    protocol: Annotated[Literal["tcp", "udp", "sctp"], ANY_CASE] = key(
        "tcp",
        schema=patterns.any_case("tcp", "udp", "sctp"),
        description="The protocol to forward: tcp, udp or sctp. Default: tcp.",
    )
    address: OuterAddress | None = key(
        None,
        schema=patterns.IPV4,
        description=(
            "The outside IPv4 address on which the router accepts the connections. Default: the first "
            "address in the router's 'nat' key."
        ),
    )
    description: str = key("", description="A free-text comment, which does not affect the network.")

    @property
    def ports(self) -> tuple[int, int]:
        """The first and the last port."""
        first, _, last = self.port.partition("-")
        return int(first), int(last or first)


class Range(NamedTuple):
    """Addresses from `first` to `last`, as integers."""

    first: int
    last: int

    def __contains__(self, address: object) -> bool:
        return isinstance(address, int) and self.first <= address <= self.last

    @property
    def shares(self) -> int:
        """Return the number of groups into which a pool divides the inside addresses, by their last bits.

        If the size of the pool is not a power of two, more groups even out the use of its addresses.
        """
        size = self.last - self.first + 1
        return size if size.bit_count() == 1 else min(MAX_POOL, 4 << size.bit_length())

    def paired_address(self, inside_address: int) -> int:
        """Return the address of the pool that an inside address always uses."""
        return self.first + inside_address % self.shares % (self.last - self.first + 1)

    @property
    def prefixes(self) -> tuple[tuple[int, int], ...]:
        """The same addresses as (address, prefix length)."""
        nets = summarize_address_range(IPv4Address(self.first), IPv4Address(self.last))
        return tuple((int(net.network_address), net.prefixlen) for net in nets)


def pool_range(pool: str) -> Range:
    """The addresses of a pool, as it is stored."""
    first, _, last = pool.partition("-")
    return Range(int(IPv4Address(first)), int(IPv4Address(last or first)))


class Helper(NamedTuple):
    """A conntrack helper (ALG), with the protocol and the server port of its control connections."""

    name: str
    protocol: str
    port: int

    @property
    def modules(self) -> tuple[str, str]:
        """Return the modules that the helper needs on the kernel datapath."""
        return f"nf_conntrack_{self.name}", f"nf_nat_{self.name}"


HELPERS = (Helper("ftp", "tcp", 21), Helper("tftp", "udp", 69))

HELPER_MARK_BIT = 7
"""The bit of ct_mark that marks a NAT connection with a helper. Data connections inherit the mark. The lower
bits are defined in `model/state/conntrack.py`."""

FLOATING_RULE, FORWARD_RULE, SOURCE_RULE = 0x4000, 0x6000, 0x8000
"""Numbers of a router's rules, in cookies: floating addresses, port forwards and source NAT, after routes."""

EXHAUSTED_RULE = SOURCE_RULE + 1
"""That of the flow which drops new connections without a free port."""

INSIDE_SOURCE_RULE = SOURCE_RULE + 2
"""The rule number of the flows that drop packets from outside with an inside source address."""


def rule_path(rule: int) -> str:
    """The path of a router's rule below its entity: '3' of a route, 'floating/1', 'forwards/2'."""
    if rule >= SOURCE_RULE:
        return ""
    if rule >= FORWARD_RULE:
        return f"forwards/{rule - FORWARD_RULE}"
    return f"floating/{rule - FLOATING_RULE}" if rule >= FLOATING_RULE else str(rule)


def place_in_list(rule: int) -> int:
    """The place of a router's rule in its list in the file, from 1; 0 of source NAT, which is no list."""
    return int(rule_path(rule).rpartition("/")[2] or 0)
