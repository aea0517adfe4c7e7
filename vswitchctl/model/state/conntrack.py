"""Conntrack entries and the bits of their marks: frozen values. No I/O."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import ip_address
from typing import Annotated, Literal, NamedTuple

from pydantic import AfterValidator, Field


@lru_cache(maxsize=65536)
def canonical(text: str) -> str:
    """An address in its canonical form, without a zone of scope. Raises ValueError."""
    if "%" in text:
        raise ValueError(f"{text[:60]!r} is not an IP address")
    return str(ip_address(text))


Address = Annotated[str, AfterValidator(canonical)]
Name = Annotated[str, Field(pattern=r"^[a-z0-9]{1,16}$")]
Octet = Annotated[int, Field(ge=0, lt=1 << 8)]
Port = Annotated[int, Field(ge=0, lt=1 << 16)]
Word = Annotated[int, Field(ge=0, lt=1 << 32)]
Count = Annotated[int, Field(ge=0, lt=1 << 64)]
Labels = Annotated[int, Field(ge=0, lt=1 << 128)]


ENDED, FROM_PORT, CARRIED, RENEWED, KNOWN = 1, 2, 4, 8, 16
"""Bits of the mark that our flows give to a connection: a rule denies it by now; the interface that the zone
belongs to opened it; it was transferred from another switch, in the wrong direction until a packet renews it;
one has; it is committed (`openflow_apps/acl/app.py`, `openflow_apps/conntrack/`)."""

ASKED, TOLD = 32, 64
"""And of one that conntrack had lost: its opener was probed; the other side gets a reset if there is none
(`openflow_apps/conntrack/recovered_connections.py`)."""

UDP_TIMEOUT = 150
"""An idle UDP connection through NAT lasts this many seconds. RFC 4787 (REQ-5) requires two minutes."""


class TimeoutResult(NamedTuple):
    """The result of setting the timeouts of conntrack zones."""

    complete: bool = True
    """False if ovs-vswitchd must first apply a change. The caller then has to call again."""
    foreign_zones: frozenset[int] = frozenset()
    """These zones were left unchanged, because another program has configured them."""


class ZoneCount(NamedTuple):
    """The connections of a zone, and their maximum."""

    used: int
    most: int

    @property
    def full(self) -> bool:
        return self.used >= self.most


class Ends(NamedTuple):
    """One direction of a connection. Ports are 0 where the protocol has none; `icmp` None but for ICMP.

    icmp: identifier, type and code. packets, octets: 0 where the datapath does not count them.
    """

    source: Address
    destination: Address
    source_port: Port = 0
    destination_port: Port = 0
    icmp: tuple[Port, Octet, Octet] | None = None
    packets: Count = 0
    octets: Count = 0


NUMBERS = {"icmp": 1, "tcp": 6, "udp": 17, "icmpv6": 58, "sctp": 132}
"""Assigned Internet Protocol Numbers, as far as Open vSwitch has names for them."""

_ICMP_REQUESTS = frozenset({8, 13, 15})

Translated = tuple[Literal["src", "dst"], ...]
"""The ends of a connection that NAT rewrites, in its original direction."""

_TRANSLATED: dict[tuple[bool, bool], Translated] = {
    (False, False): (),
    (True, False): ("src",),
    (False, True): ("dst",),
    (True, True): ("src", "dst"),
}


class Connection(NamedTuple):
    """An entry of a conntrack table.

    protocol: 'tcp', 'udp', 'icmp', 'icmpv6', 'sctp', ..., or the number of one without a name here.
    state: of TCP and SCTP, '' else. timeout: seconds that are left, None where unknown.
    """

    protocol: Name
    original: Ends
    reply: Ends
    zone: Port = 0
    timeout: Word | None = None
    mark: Word = 0
    labels: Labels = 0
    state: str = ""

    @property
    def opened(self) -> Connection:
        """The connection in its original direction, without the marks of a transfer."""
        if not self.mark & (CARRIED | RENEWED):
            return self
        turned = self.mark & CARRIED
        original, reply = (self.reply, self.original) if turned else (self.original, self.reply)
        return self._replace(original=original, reply=reply, mark=self.mark & ~(CARRIED | RENEWED))

    @property
    def translated(self) -> Translated:
        """What NAT rewrites: the reply direction is then not the reverse of the original one."""
        original, reply = self.original, self.reply
        ids = (0, 0) if original.icmp is None or reply.icmp is None else (original.icmp[0], reply.icmp[0])
        source = (original.source, original.source_port, ids[0])
        destination = (original.destination, original.destination_port)
        return _TRANSLATED[
            source != (reply.destination, reply.destination_port, ids[1]),
            destination != (reply.source, reply.source_port),
        ]

    @property
    def endable(self) -> bool:
        """Whether Open vSwitch can delete this entry alone, and not only all of its zone.

        3.1 aborts where it is to do so with ICMPv6 on the userspace datapath (lib/conntrack.c:
        reverse_icmp_type knows types of ICMP alone), so it is never asked to.
        """
        if self.protocol == "icmp":
            return self.original.icmp is not None and self.original.icmp[1] in _ICMP_REQUESTS
        return self.protocol in NUMBERS and self.protocol != "icmpv6"
