"""The packets that are exempt from ACLs, because an endpoint cannot use its network without them.

The exempt protocols are ARP, neighbour and router discovery, MLD, IGMP and DHCP for clients. They are exempt
only on the local link, or else any two systems could talk through them. The one exception is a DHCP server
that the topology declares. Port security runs earlier, and drops the messages of unauthorised routers and
DHCP servers. `dhcp_servers.py` has the exemptions at a server's own port.

An exemption that a router forwards would let any two systems talk past their ACLs, so most exemptions match a
destination or a hop limit that cannot be routed. Unicast DHCP has neither, and is instead restricted to the
network's subnets and declared servers. A packet from or to the gateway's MAC address never counts as local,
because its IP address may be translated or forged.

Neighbour discovery must reach addresses that the file does not declare, so its destination is not checked.
The routers of vswitchctl drop these messages, but another router may forward them.

Only a stateless rule can allow MLD to a global address.
"""

from collections.abc import Iterator

from vswitchctl.model.document.acl import MLD_TYPES, ND_TYPES
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import AddressTerm, LocalLink
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import load, resubmit
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.registers import NETWORK, ROUTED_DHCP
from vswitchctl.pipeline.tables import NEXT, Table

# The priorities of the exemptions in tables ct_from and ct_to.
# The last three are for unicast DHCP. It is exempt if the server is declared, or else if the packet is not
# routed and the server's address belongs to the network.
UNFILTERED = 120
DECLARED_SERVER = 119
THROUGH_GATEWAY = 118
IN_SUBNET = 117


ETHERNET = 0
"""The address family of MAC addresses. The other families are the IP versions 4 and 6."""

IGMP = 2
"""The IP protocol number of IGMP (RFC 3376 section 4)."""
MULTICAST = (224 << 24, 240 << 24)
"""The multicast range 224.0.0.0/4, to which IGMP messages are sent (RFC 3376 sections 4.1 and 4.2.14)."""
BROADCAST = (1 << 32) - 1
"""The address 255.255.255.255, which no router forwards (RFC 1812 section 5.3.5.1)."""

# The prefixes fe80::/10, ff00::/8 and ff02::/16 (RFC 4291 sections 2.4 and 2.7).
LINK_LOCAL = (0xFE80 << 112, 0xFFC0 << 112)
IPV6_MULTICAST = (0xFF00 << 112, 0xFF00 << 112)
LINK_MULTICAST = (0xFF02 << 112, 0xFFFF << 112)


ND_HOP_LIMIT = 255
"""Neighbour discovery has this hop limit, which proves that it was not routed (RFC 4861 section 3.1)."""

DHCP = {4: (f.ETH_TYPE_IPV4, 68, 67), 6: (f.ETH_TYPE_IPV6, 546, 547)}
"""The Ethertype, the client's UDP port and the server's UDP port for each IP version.

See RFC 2131 section 4.1 and RFC 8415 section 7.2.
"""

_ICMPV6: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6}


def _match_dhcp(version: int, inbound: bool) -> Match:
    """Match the requests of a DHCP client, or the replies to it if `inbound` is true."""
    ethertype, client, server = DHCP[version]
    source, destination = (server, client) if inbound else (client, server)
    return {f.ETH_TYPE: ethertype, f.IP_PROTO: f.PROTO_UDP, f.UDP_SRC: source, f.UDP_DST: destination}


def exempt_matches(inbound: bool) -> Iterator[Match]:
    """Yield the matches for the packets that are exempt in every network, because they cannot be routed."""
    yield {f.ETH_TYPE: f.ETH_TYPE_ARP}
    for icmp_type in ND_TYPES:
        yield {**_ICMPV6, f.ICMPV6_TYPE: icmp_type, f.IP_TTL: ND_HOP_LIMIT}
    for icmp_type in MLD_TYPES:
        for prefix in (LINK_LOCAL, IPV6_MULTICAST):
            yield {**_ICMPV6, f.ICMPV6_TYPE: icmp_type, f.IPV6_DST: prefix}
    yield {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: IGMP, f.IPV4_DST: MULTICAST}
    yield {**_match_dhcp(4, inbound), f.IPV4_DST: BROADCAST}
    dhcpv6_destinations = (LINK_LOCAL,) if inbound else (LINK_LOCAL, LINK_MULTICAST)
    for prefix in dhcpv6_destinations:
        yield {**_match_dhcp(6, inbound), f.IPV6_DST: prefix}


def unicast_dhcp_flows(
    link: LocalLink, table: Table, peer: dict[int, Field], inbound: bool
) -> Iterator[Flow]:
    """Yield the flows that exempt the unicast DHCP messages of one network.

    `peer` has the fields of the server's IPv4, IPv6 and MAC address, by address family.
    """
    flow_cookie = cookie(link.owner)

    def match(server: AddressTerm) -> Match:
        address: Match = {peer[server.family]: (server.value, server.mask)} if server.mask else {}
        return {NETWORK: link.tag, **_match_dhcp(server.family, inbound), **address}

    for server in link.dhcp_servers:
        yield flow(table, DECLARED_SERVER, match(server), goto=NEXT, cookie=flow_cookie)
    for subnet in link.subnets:
        yield flow(table, IN_SUBNET, {**match(subnet), ROUTED_DHCP: 0}, goto=NEXT, cookie=flow_cookie)
    if link.gateway is None:
        return
    # An address of the subnet proves nothing if it is a NAT address, or if it was forged in another network.
    # A packet to or from the gateway is therefore flagged and looked up again, so that it misses `IN_SUBNET`.
    for version in sorted({subnet.family for subnet in link.subnets}):
        any_server = AddressTerm(version, value=0, mask=0)
        routed: Match = {**match(any_server), peer[ETHERNET]: link.gateway, ROUTED_DHCP: 0}
        yield flow(
            table, THROUGH_GATEWAY, routed, [load(ROUTED_DHCP, 1), resubmit(table)], cookie=flow_cookie
        )
