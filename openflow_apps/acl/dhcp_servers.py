"""The DHCP messages that are exempt from the ACLs of a declared DHCP server or relay.

Like the exemptions of a client, they do not cover the whole world, or a server with a closed ACL could talk
to any host that uses the ports of DHCP.

The flows are at the server's own port, because its neighbours must not be opened to DHCP requests. They match
both UDP ports, and the subnets of the networks that it can serve. An outside network is not among them, so
nothing passes through NAT.
"""

from collections.abc import Iterator, Sequence

from openflow_apps.acl.directions import Direction
from openflow_apps.acl.unfiltered import BROADCAST, DHCP, IN_SUBNET, LINK_LOCAL, LINK_MULTICAST
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import AddressTerm
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.tables import NEXT

# The priorities in tables ct_from and ct_to, just below the exemptions of clients.
ON_LINK = IN_SUBNET - 1
KNOWN_PEER = IN_SUBNET - 2

ALL_DHCP_SERVERS = (0xFF05 << 112) | 0x10003
"""A DHCPv6 relay without a list of servers sends to the group ff05::1:3 (RFC 8415 section 7.1)."""

_LOCAL_DESTINATIONS: dict[int, tuple[Match, ...]] = {
    4: ({f.IPV4_DST: BROADCAST},),
    6: ({f.IPV6_DST: LINK_LOCAL}, {f.IPV6_DST: LINK_MULTICAST}, {f.IPV6_DST: ALL_DHCP_SERVERS}),
}


def server_flows(
    direction: Direction, ofport: int, peers: Sequence[AddressTerm], flow_cookie: int
) -> Iterator[Flow]:
    """Yield the flows that exempt a server's messages on its link, and those from or to the `peers`."""
    for version, (ethertype, client, server) in DHCP.items():
        # A relay and a server both use the server's port (RFC 1542 section 5.4, RFC 8415 section 7.2).
        for peer_port in (client, server):
            source, destination = (peer_port, server) if direction.inbound else (server, peer_port)
            message: Match = {
                direction.port_field: ofport,
                f.ETH_TYPE: ethertype,
                f.IP_PROTO: f.PROTO_UDP,
                f.UDP_SRC: source,
                f.UDP_DST: destination,
            }
            for local in _LOCAL_DESTINATIONS[version]:
                yield flow(direction.ct, ON_LINK, {**message, **local}, goto=NEXT, cookie=flow_cookie)
            for peer in peers:
                if peer.family == version:
                    match: Match = {**message, **_match_peer(direction, peer)}
                    yield flow(direction.ct, KNOWN_PEER, match, goto=NEXT, cookie=flow_cookie)


def _match_peer(direction: Direction, peer: AddressTerm) -> Match:
    return {direction.rule_tables.peer[peer.family]: (peer.value, peer.mask)} if peer.mask else {}
