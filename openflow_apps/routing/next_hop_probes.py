"""Check whether a next hop is alive by sending ARP or ND probes and counting the replies.

The switch counts the replies in flow counters instead of sending them to the daemon. The rate limit for
packet-ins therefore cannot make a next hop appear dead.
"""

from collections.abc import Iterable, Iterator

from openflow_apps.icmp_arp_tcp_replies import build_address_request
from openflow_apps.routing.floating import source_flows
from openflow_apps.routing.next_hop import reply_flow
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import NextHopProbe
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.punt import PacketOut, continue_in
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import FLOOD, GATEWAY, OUTPUT

COUNTED = 93
"""The priority of the flows that count a next hop's replies to liveness probes.

In table gateway, these flows override the flow that drops unhandled frames.
"""

_TO_GATEWAY: Match = {NETWORK: Var("network"), f.ETH_DST: Var("gateway_mac")}
_REPLY: dict[int, Match] = {
    4: {f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_SPA: Var("address")},
    6: {
        f.ETH_TYPE: f.ETH_TYPE_IPV6,
        f.IP_PROTO: f.PROTO_ICMPV6,
        f.ICMPV6_TYPE: f.ICMPV6_NA,
        f.ICMPV6_CODE: 0,
        f.ND_TARGET: Var("address"),
    },
}
_COUNT = {version: Template(GATEWAY, COUNTED, {**_TO_GATEWAY, **reply}) for version, reply in _REPLY.items()}


def counting_flows(probes: Iterable[NextHopProbe]) -> Iterator[Flow]:
    """Return the flows that count probe replies from next hops with a static MAC address.

    For other next hops, the MAC learning flows already count the replies.
    """
    flows = (_counting_flow(probe) for probe in probes if probe.mac)
    distinct = {flow.key: flow for flow in flows}
    return iter(distinct.values())


def _counting_flow(probe: NextHopProbe) -> Flow:
    mark = cookie(probe.owner)
    _, gateway_mac = probe.gateway
    return _COUNT[probe.version](mark, network=probe.tag, gateway_mac=gateway_mac, address=probe.address)


def reply_flows(probe: NextHopProbe) -> Iterator[Flow]:
    """Return the flows whose packet counters rise when the next hop replies."""
    if probe.learned is not None:
        yield reply_flow(probe.learned)
    if probe.mac:
        yield _counting_flow(probe)
    for source in probe.sources:
        yield from source_flows(source)


def request(probe: NextHopProbe) -> PacketOut:
    """Return the ARP request or neighbour solicitation for a next hop.

    If the next hop has a declared MAC address, the request is sent to that address. A wrong MAC address
    therefore gets no reply.
    """
    size = 4 if probe.version == 4 else 16
    address, mac = probe.gateway
    frame = build_address_request(mac.to_bytes(6), address.to_bytes(size), probe.address.to_bytes(size))
    if probe.mac:
        frame = probe.mac.to_bytes(6) + frame[6:]  # Replace the destination MAC address.
    return continue_in(OUTPUT if probe.end else FLOOD, frame, {NETWORK: probe.tag, OUT_PORT: probe.ofport})
