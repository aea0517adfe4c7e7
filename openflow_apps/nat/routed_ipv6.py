"""Route IPv6 from an outside network to the inside of a NAT router, without translating it.

The opposite direction needs no flows here, because it is an ordinary static route.
"""

from collections.abc import Iterator

from openflow_apps.routing.app import EXPIRED, PREFIX, REPORT_OVERSIZED
from openflow_apps.routing.next_hop import address_words
from vswitchctl.model.document.nat import INSIDE_SOURCE_RULE
from vswitchctl.model.flow import Flow
from vswitchctl.model.open_networks import Origin
from vswitchctl.model.switch import SwitchNat, SwitchRouter
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import load, resubmit
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import GATEWAY_WORDS, NETWORK, ORIGIN, ROUTER
from vswitchctl.pipeline.tables import ROUTE

INSIDE_SOURCE = EXPIRED + 1
"""The priority of the flows that drop a forged inside source. It is above all routes."""


def routed_ipv6_flows(router: SwitchNat, inner: SwitchRouter, outer: SwitchRouter) -> Iterator[Flow]:
    """Yield the flows that hand the packets for a router's IPv6 prefixes from `outer` to that router."""
    mark = cookie(router.owner)
    for address, length in router.routed:
        host_bits = 128 - length
        prefix = address, (1 << 128) - (1 << host_bits)
        match: Match = {ROUTER: router.outer, f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IPV6_DST: prefix}
        actions = [load(ROUTER, router.router), load(ORIGIN, Origin.LAN), resubmit(ROUTE)]
        yield flow(ROUTE, PREFIX + length, match, actions, cookie=mark)
        forged: Match = {
            ROUTER: router.router,
            NETWORK: router.tag,
            f.ETH_TYPE: f.ETH_TYPE_IPV6,
            f.IPV6_SRC: prefix,
        }
        yield flow(ROUTE, INSIDE_SOURCE, forged, cookie=cookie(router.owner, INSIDE_SOURCE_RULE))
    gateways = [address for version, address in outer.networks[0].gateways if version == 6]
    is_measured = any(network.mtu for network in inner.networks) or any(route.mtu for route in inner.routes)
    if router.routed and is_measured:
        words = address_words(GATEWAY_WORDS, 6, gateways[0])
        yield REPORT_OVERSIZED(mark, network=router.tag, router=router.router, **words)
