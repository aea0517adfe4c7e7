"""The packets that are exempt from ACLs, because an endpoint cannot use its network without them.

The exempt protocols are ARP, neighbour and router discovery, MLD, IGMP and DHCP for clients. Port security
runs earlier, and drops the messages of unauthorised routers and DHCP servers.
"""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.document.acl import LINK_TYPES
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.encode import Match

IGMP = 2
"""The IP protocol number of IGMP (RFC 3376 section 4)."""
MULTICAST = (224 << 24, 240 << 24)
"""The multicast range 224.0.0.0/4, to which IGMP messages are sent (RFC 3376 sections 4.1 and 4.2.14)."""

DHCP = (f.ETH_TYPE_IPV4, 68, 67)
DHCPV6 = (f.ETH_TYPE_IPV6, 546, 547)
"""The Ethertype, the client's UDP port and the server's UDP port for each DHCP version.

See RFC 2131 section 4.1 and RFC 8415 section 7.2.
"""


def exempt_matches(inbound: bool) -> Iterator[Match]:
    """Yield the matches for the packets that are exempt from ACLs.

    If `inbound` is true, the DHCP matches select the server's replies instead of the client's requests.
    """
    yield {f.ETH_TYPE: f.ETH_TYPE_ARP}
    for icmp_type in LINK_TYPES:
        yield {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_TYPE: icmp_type}
    yield {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: IGMP, f.IPV4_DST: MULTICAST}
    for ethertype, client, server in (DHCP, DHCPV6):
        source, destination = (server, client) if inbound else (client, server)
        udp: Match = {f.ETH_TYPE: ethertype, f.IP_PROTO: f.PROTO_UDP}
        yield {**udp, f.UDP_SRC: source, f.UDP_DST: destination}
