"""Packets exempt from ACLs, without which no host can use its network: ARP, ND, MLD, IGMP and DHCP.

Neighbour and router discovery, multicast listeners, and what a DHCP client exchanges with its server. Port
security has dropped before what only routers and DHCP servers may send.
"""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.document.acl import LINK_TYPES
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.encode import Match

IGMP = 2
"""IP protocol number, RFC 3376 section 4."""
MULTICAST = (224 << 24, 240 << 24)
"""224.0.0.0/4: IGMP is sent to groups, RFC 3376 section 4.1 and 4.2.14."""

DHCP = (f.ETH_TYPE_IPV4, 68, 67)
DHCPV6 = (f.ETH_TYPE_IPV6, 546, 547)
"""IP version, UDP ports of client and server: RFC 2131 section 4.1, RFC 8415 section 7.2."""


def unfiltered(inbound: bool) -> Iterator[Match]:
    """Matches of these packets. inbound: towards the interface, so the DHCP server's answers."""
    yield {f.ETH_TYPE: f.ETH_TYPE_ARP}
    for kind in LINK_TYPES:
        yield {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_TYPE: kind}
    yield {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: IGMP, f.IPV4_DST: MULTICAST}
    for version, client, server in (DHCP, DHCPV6):
        source, destination = (server, client) if inbound else (client, server)
        udp: Match = {f.ETH_TYPE: version, f.IP_PROTO: f.PROTO_UDP}
        yield {**udp, f.UDP_SRC: source, f.UDP_DST: destination}
