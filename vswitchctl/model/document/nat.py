"""The models of a router's NAT settings: address pools, floating IPs and port forwards."""

import re
from ipaddress import AddressValueError, IPv4Address, IPv6Address, summarize_address_range
from typing import Annotated, Literal, NamedTuple

from pydantic import AfterValidator, BeforeValidator

from vswitchctl.model.document import patterns
from vswitchctl.model.document.address_ranges import address_range, bounds
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import ANY_CASE, ONE_OR_MANY
from vswitchctl.model.document.value_types import ClosedModel, names_joined_vm
from vswitchctl.runtime.memo import function_cache

MAX_POOL = 256
"""The maximum number of addresses in a NAT pool.

Each address needs one flow, and supports 64,512 connections to the same server.
"""

MAX_PROBING_BRIDGES = 256
"""The maximum number of bridges that can send a router's health checks. One byte identifies the bridge."""

_CHECK = r"[tT][cC][pP]|/[A-Za-z0-9._~!$&'()*+,;=:@/?%-]{0,254}"
"""The values of the key `check`. A path can contain the characters of RFC 3986 sections 3.3 and 3.4."""

_PORTS = re.compile(r"\s*(?P<first>\d{1,5})\s*(?:-\s*(?P<last>\d{1,5})\s*)?")


def _parse_ipv4(text: str) -> IPv4Address:
    try:
        return IPv4Address(text.strip())
    except AddressValueError as error:
        raise InvalidValue("not an IPv4 address", example="198.51.100.10", detail=error) from error


def _parse_outside_address(value: str) -> str:
    return str(_parse_ipv4(value))


def _parse_host_address(value: str) -> str:
    if ":" not in value:
        return _parse_outside_address(value)
    try:
        address = IPv6Address(value.strip())
    except AddressValueError as error:
        raise InvalidValue("not an IPv6 address", example="2001:db8::2", detail=error) from error
    if address.scope_id or address.ipv4_mapped:
        raise InvalidValue("a port cannot be forwarded on such an address", example="2001:db8::2")
    return str(address)


def _is_ipv6(address: str | None) -> bool:
    return ":" in (address or "")


def _parse_pool(value: str) -> str:
    """Normalise the address range of a NAT pool, and check that the range is IPv4 and not too large."""
    text = address_range(value)
    first, last = bounds(text)
    if first.version != 4:
        raise InvalidValue("NAT supports only IPv4", "write an IPv4 address, e.g. 198.51.100.10")
    if int(last) - int(first) >= MAX_POOL:
        raise ValueError(f"a NAT pool can have at most {MAX_POOL} addresses")
    return text


def _parse_ports(value: object) -> object:
    """Normalise a port or a port range to a string such as '8080' or '8000-8100'."""
    if isinstance(value, int) and not isinstance(value, bool):
        value = str(value)
    match = _PORTS.fullmatch(value) if isinstance(value, str) else None
    if match is None:
        raise InvalidValue("a port must be a number or a range", example="443 or '8000-8100'")
    first = int(match["first"])
    last = int(match["last"] or match["first"])
    if not 1 <= first <= last <= 65535:
        raise ValueError("ports must be between 1 and 65535, and a range must begin with the lower port")
    return str(first) if first == last else f"{first}-{last}"


def _parse_check(value: object) -> str:
    if not isinstance(value, str) or not re.fullmatch(_CHECK, value):
        raise InvalidValue(
            "not a valid health check",
            "write 'tcp', or a percent-encoded HTTP path of at most 255 characters, e.g. /healthz",
        )
    return value if value.startswith("/") else "tcp"


def names_address(target: str) -> bool:
    """Check whether a NAT target is an IPv4 address, with or without a port."""
    text, _, _ = target.partition(":")
    if not text[:1].isdecimal():
        return False
    try:
        IPv4Address(text)
    except AddressValueError:
        return False
    return True


Check = Annotated[str, BeforeValidator(_parse_check)]
HostAddress = Annotated[str, AfterValidator(_parse_host_address)]
OuterAddress = Annotated[str, AfterValidator(_parse_outside_address)]
Pool = Annotated[str, AfterValidator(_parse_pool)]
Ports = Annotated[str, BeforeValidator(_parse_ports)]


class Forward(ClosedModel):
    """A port forward.

    The router accepts connections on an outside address and port, and forwards them to an interface. If you
    list several interfaces, the router distributes the connections among them.
    """

    port: Ports = key(
        schema=patterns.PORT,
        examples=[8080, "8000-8100"],
        placeholder="8080",
        description="The outside port or port range to forward, such as 8080 or '8000-8100'.",
    )
    to: Annotated[tuple[str, ...], ONE_OR_MANY] = key(
        min_length=1,
        since="0.3.0",
        since_if=names_joined_vm,
        later_values=[("0.13.0", names_address)],
        schema=patterns.TEXT,
        examples=["web1:80", ["web1", "web2"]],
        placeholder='"web1:80"',
        description=(
            "The target of the port forward, as 'node', 'node:interface', NETWORK/DOMAIN or a virtual IP. "
            "Append ':PORT' if the target listens on another port. If you list several targets, the router "
            "distributes the connections among the targets."
        ),
    )
    protocol: Annotated[Literal["tcp", "udp", "sctp"], ANY_CASE] = key(
        "tcp",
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
    host_address: HostAddress | None = key(
        None,
        since="0.10.0",
        later_values=[("0.15.0", _is_ipv6)],
        schema=patterns.ADDRESS,
        description=(
            "The host's own IPv4 or IPv6 address on which a router with 'through_host' accepts the "
            "connections. Default: the IPv4 addresses of the device that has the default route."
        ),
    )
    check: Check | None = key(
        None,
        since="0.8.0",
        schema={"type": "string", "pattern": f"^(?:{_CHECK})$"},
        examples=["tcp", "/healthz"],
        description=(
            "The health check for the targets of a TCP port forward. With 'tcp', a target must accept a "
            "connection. With an HTTP path, a target must reply with a status from 200 to 399. A failed "
            "target gets no new connections, unless all targets have failed. Default: no health check."
        ),
    )
    affinity: Annotated[Literal["none", "client"], ANY_CASE] = key(
        "none",
        since="0.9.0",
        description=(
            "With 'client', all connections from one client address go to the same target. With 'none', the "
            "client's address and source port together select the target. Default: none."
        ),
    )
    description: str = key("", description="A free-text comment, which does not affect the network.")

    @property
    def ports(self) -> tuple[int, int]:
        """Return the first and the last outside port of the port forward."""
        first, _, last = self.port.partition("-")
        return int(first), int(last or first)

    @property
    def version(self) -> int:
        """Return the IP version. The router translates IPv4, whereas its exit host translates IPv6."""
        return 6 if _is_ipv6(self.host_address) else 4


class Range(NamedTuple):
    """An inclusive range of IPv4 addresses, with both bounds stored as integers."""

    first: int
    last: int

    def __contains__(self, address: object) -> bool:
        return isinstance(address, int) and self.first <= address <= self.last

    @property
    def shares(self) -> int:
        """Return the number of hash buckets for assigning clients to the addresses of the NAT pool.

        The number is a power of two. It can exceed the pool size, so that the load is spread evenly.
        """
        size = self.last - self.first + 1
        if size.bit_count() == 1:  # The size is a power of two, so each address gets one bucket.
            return size
        next_power_of_two = 1 << size.bit_length()
        # Some addresses get one bucket more than others, which matters less if each has several.
        return min(MAX_POOL, 4 * next_power_of_two)

    def paired_address(self, inside_address: int) -> int:
        """Return the NAT pool address to which the given inside address is always translated."""
        size = self.last - self.first + 1
        bucket = inside_address % self.shares
        return self.first + bucket % size

    @property
    def prefixes(self) -> tuple[tuple[int, int], ...]:
        """Return the CIDR prefixes that cover the address range, each as (address, prefix length)."""
        nets = summarize_address_range(IPv4Address(self.first), IPv4Address(self.last))
        return tuple((int(net.network_address), net.prefixlen) for net in nets)


@function_cache(maxsize=4096)
def pool_range(pool: str) -> Range:
    """Convert the normalised text of a NAT pool ('FIRST-LAST' or one address) to a `Range`."""
    first, _, last = pool.partition("-")
    return Range(int(IPv4Address(first)), int(IPv4Address(last or first)))


class Helper(NamedTuple):
    """A conntrack helper (ALG), with the protocol and the server port of its control connections."""

    name: str
    protocol: str
    port: int

    @property
    def modules(self) -> tuple[str, str]:
        """Return the kernel modules that the conntrack helper needs on the kernel datapath."""
        return f"nf_conntrack_{self.name}", f"nf_nat_{self.name}"


HELPERS = (Helper("ftp", "tcp", 21), Helper("tftp", "udp", 69))

HELPER_MARK_BIT = 7
"""The ct_mark bit that flags FTP and TFTP connections through NAT, including data connections.

`model/state/conntrack.py` defines the lower bits.
"""

# The base rule numbers for floating IPs, port forwards and source NAT in flow cookies.
# For example, a router's second port forward has the rule number `FORWARD_RULE + 2`.
FLOATING_RULE = 0x4000
FORWARD_RULE = 0x6000
SOURCE_RULE = 0x8000

EXHAUSTED_RULE = SOURCE_RULE + 1
"""This cookie value marks the flow that drops new connections when source NAT runs out of ports."""

INSIDE_SOURCE_RULE = SOURCE_RULE + 2
"""This cookie value marks the flows that drop external packets with a spoofed internal source."""

COLLISION_RULE = SOURCE_RULE + 3
"""This cookie value marks the flow that drops a new connection, other than TCP or UDP, if source NAT fails.

Such a drop usually means that a single other connection has the same addresses, and not that the NAT is full.
"""


def rule_path(rule: int) -> str:
    """Convert the rule number in a flow's cookie to a path in the router's configuration.

    Examples are 'forwards/2' for the second port forward and '3' for the third static route. Source NAT
    has no path, so the result is ''.
    """
    if rule >= SOURCE_RULE:
        return ""
    if rule >= FORWARD_RULE:
        return f"forwards/{rule - FORWARD_RULE}"
    if rule >= FLOATING_RULE:
        return f"floating/{rule - FLOATING_RULE}"
    return str(rule)


def place_in_list(rule: int) -> int:
    """Convert a cookie's rule number to a 1-based list position, such as 2 for the second route.

    Return 0 for source NAT.
    """
    if rule >= SOURCE_RULE:
        return 0
    if rule >= FORWARD_RULE:
        return rule - FORWARD_RULE
    if rule >= FLOATING_RULE:
        return rule - FLOATING_RULE
    return rule
