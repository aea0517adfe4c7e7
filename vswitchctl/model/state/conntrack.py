"""The data types for conntrack entries, and the bits that vswitchctl uses in the conntrack mark."""

from collections.abc import Collection
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import Annotated, Final, Literal, NamedTuple

from pydantic import AfterValidator, Field

from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.runtime.memo import function_cache


@function_cache(maxsize=65536)
def canonical_address(text: str) -> str:
    """Return an IP address in canonical form. An invalid address or a zone ID raises ValueError."""
    if "%" in text:
        raise ValueError(f"{text[:60]!r} is not an IP address")
    return str(ip_address(text))


Address = Annotated[str, AfterValidator(canonical_address)]
Name = Annotated[str, Field(pattern=r"^[a-z0-9]{1,16}$")]
Octet = Annotated[int, Field(ge=0, lt=1 << 8)]
Port = Annotated[int, Field(ge=0, lt=1 << 16)]
Word = Annotated[int, Field(ge=0, lt=1 << 32)]
Count = Annotated[int, Field(ge=0, lt=1 << 64)]
Labels = Annotated[int, Field(ge=0, lt=1 << 128)]


# The bits that vswitchctl's flows set in the conntrack mark of a connection.
# See `openflow_apps/acl/app.py` and `openflow_apps/conntrack/`.
ENDED = 1
"""An ACL rule now denies the connection."""
FROM_PORT = 2
"""The connection is outbound from the interface that has the ACL."""
CARRIED = 4
"""The entry was copied from another switch, with its direction reversed."""
RENEWED = 8
"""A later packet has restored the direction of a copied entry."""
KNOWN = 16
"""The connection is committed to conntrack."""

# The conntrack mark bits that are used to recover a TCP connection that conntrack has lost.
# See `openflow_apps/conntrack/recovered_connections.py`.
ASKED = 32
"""The client was sent a probe to check whether the connection still exists."""
TOLD = 64
"""A TCP reset in reply to the probe is forwarded to the server."""

UDP_TIMEOUT = 150
"""The idle timeout for UDP through NAT, in seconds. RFC 4787 (REQ-5) requires at least 120."""

HALF_CLOSED_TIMEOUT = 900
"""The idle timeout for a TCP connection through NAT that one side has closed, in seconds.

RFC 5382 (REQ-5) requires at least 240, but the kernel's default is 60. This value is the default of the
userspace datapath (lib/conntrack-tp.c). Fully closed connections keep their short timeouts.
"""


class TimeoutResult(NamedTuple):
    """The result of setting the timeouts of conntrack zones."""

    complete: bool = True
    """False if some conntrack timeouts are not set yet. The caller must then try again later."""
    foreign_zones: frozenset[int] = frozenset()
    """The conntrack zones that were left unchanged, because another program has configured them."""


class ZoneCount(NamedTuple):
    """The current and the maximum number of connections in a conntrack zone. The maximum 0 means none."""

    used: int
    most: int

    @property
    def full(self) -> bool:
        return 0 < self.most <= self.used


UNREPLIED: Final = "UNREPLIED"
"""This is added to the state of a TCP connection that the kernel has picked up midway, without a reply."""


class Ends(NamedTuple):
    """The addresses, ports and counters of one direction of a connection.

    Unavailable ports and counters are 0. For ICMP, `icmp` holds (identifier, type, code).
    """

    source: Address
    destination: Address
    source_port: Port = 0
    destination_port: Port = 0
    icmp: tuple[Port, Octet, Octet] | None = None
    packets: Count = 0
    octets: Count = 0


_OTHER_PROTOCOL_NUMBERS = {"igmp": 2, "dccp": 33, "udplite": 136}
"""The further names in a conntrack dump (ct_dpif_format_ipproto in lib/ct-dpif.c). The rest are numbers."""


def protocol_number(protocol: str) -> int | None:
    """Return the IP protocol number of a protocol in a conntrack dump, or None if the name is unknown."""
    if protocol.isdecimal():
        return int(protocol) if int(protocol) < 256 else None
    return PROTOCOL_NUMBERS.get(protocol, _OTHER_PROTOCOL_NUMBERS.get(protocol))


_ICMP_REQUESTS = frozenset({8, 13, 15})
"""The ICMP types of echo, timestamp and information requests (RFC 792)."""

Translated = tuple[Literal["src", "dst"], ...]
"""The kinds of NAT that apply to a connection: 'src' (SNAT), 'dst' (DNAT), both or neither."""

_TRANSLATED: dict[tuple[bool, bool], Translated] = {
    (False, False): (),
    (True, False): ("src",),
    (False, True): ("dst",),
    (True, True): ("src", "dst"),
}


class Connection(NamedTuple):
    """An entry of a conntrack table.

    `timeout` is the remaining lifetime in seconds, if known. Only TCP and SCTP entries have a `state`. A
    control connection of FTP or TFTP names its `helper`, and its original direction is the `parent` of its
    data connections.
    """

    protocol: Name
    original: Ends
    reply: Ends
    zone: Port = 0
    timeout: Word | None = None
    mark: Word = 0
    labels: Labels = 0
    state: str = ""
    helper: str = ""
    parent: Ends | None = None

    @property
    def has_helper(self) -> bool:
        """Check whether this is a control or a data connection of a conntrack helper."""
        return bool(self.helper) or self.parent is not None

    @property
    def opened(self) -> Connection:
        """Return this conntrack entry with its original direction and ct_mark.

        A VM migration can change both values when it copies the entry to another host.
        """
        if not self.mark & (CARRIED | RENEWED):
            return self
        is_reversed = self.mark & CARRIED
        original, reply = (self.reply, self.original) if is_reversed else (self.original, self.reply)
        return self._replace(original=original, reply=reply, mark=self.mark & ~(CARRIED | RENEWED))

    @property
    def translated(self) -> Translated:
        """Return which sides of the connection NAT rewrites: 'src', 'dst', both or neither.

        NAT is detected if the reply direction is not the exact reverse of the original direction.
        """
        original = self.original
        reply = self.reply
        # For ICMP, source NAT rewrites the identifier instead of a port.
        original_id = reply_id = 0
        if original.icmp is not None and reply.icmp is not None:
            original_id, _, _ = original.icmp
            reply_id, _, _ = reply.icmp
        source = (original.source, original.source_port, original_id)
        destination = (original.destination, original.destination_port)
        return _TRANSLATED[
            source != (reply.destination, reply.destination_port, reply_id),
            destination != (reply.source, reply.source_port),
        ]

    def concerns(self, subnets: Collection[IPv4Network | IPv6Network]) -> bool:
        """Check whether the client or the server has its own address in one of the subnets."""
        addresses = ip_address(self.original.source), ip_address(self.reply.source)
        return any(address in subnet for address in addresses for subnet in subnets)

    @property
    def endable(self) -> bool:
        """Check whether Open vSwitch can delete this conntrack entry without flushing the whole zone.

        The result is false for ICMPv6, because deleting those entries crashes the userspace datapath of Open
        vSwitch 3.1 (see reverse_icmp_type in lib/conntrack.c).
        """
        if self.protocol == "icmp":
            if self.original.icmp is None:
                return False
            _, icmp_type, _ = self.original.icmp
            return icmp_type in _ICMP_REQUESTS
        return self.protocol in PROTOCOL_NUMBERS and self.protocol != "icmpv6"
