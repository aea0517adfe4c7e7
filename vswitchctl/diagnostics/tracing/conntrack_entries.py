"""Find the connection of a traced packet in the output of dpctl/dump-conntrack."""

import re
from typing import NamedTuple

from vswitchctl.model.ip_protocols import ICMP, ICMPV6, PROTOCOL_NAMES, PROTOCOLS_WITH_PORTS
from vswitchctl.model.state.conntrack import CARRIED, RENEWED

NEW = "new|trk"
ESTABLISHED = "est|trk"
REPLY = "est|rpl|trk"
UNTRACKED = "inv|trk"
RELATED = "rel|trk"
RELATED_REPLY = "rel|rpl|trk"


class Connection(NamedTuple):
    """The 5-tuple of a packet, as text. `protocol` is the IP protocol number.

    For ICMP, `source_port` holds the type and `destination_port` holds the code.
    """

    protocol: str
    source: str
    destination: str
    source_port: str
    destination_port: str


_TUPLE = re.compile(
    r"(orig|reply)=\(src=([^,)]+),dst=([^,)]+),(?:sport=(\d+),dport=(\d+)|id=\d+,type=(\d+),code=(\d+))\)"
)
ICMP_PROTOCOLS = {str(number): PROTOCOL_NAMES[number] for number in (ICMP, ICMPV6)}
PORT_PROTOCOLS = {str(number): name for name, number in PROTOCOLS_WITH_PORTS.items()}
"""These two tables name the protocol of a `Connection`, which has the number as text."""


def match_conntrack_entry(line: str, connection: Connection) -> tuple[str, int] | None:
    """Match a packet against one line of dpctl/dump-conntrack, and return (ct_state, ct_mark) or None.

    ICMP identifiers are ignored, because a traced packet has none.

    A conntrack entry that was copied from another switch is temporarily reversed and has extra bits in its
    mark. This function corrects the direction and clears those bits.
    """
    protocol, *ends = connection
    if not line.startswith(f"{PROTOCOL_NAMES.get(int(protocol))},"):
        return None
    for side, *match in _TUPLE.findall(line):
        if [text for text in match if text] == ends:
            mark_match = re.search(r",mark=(\d+)", line)
            mark = int(mark_match[1]) if mark_match else 0
            is_original_direction = (side == "orig") != bool(mark & CARRIED)
            return (ESTABLISHED if is_original_direction else REPLY), mark & ~(CARRIED | RENEWED)
    return None
