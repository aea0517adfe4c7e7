"""Share the host's address in an adopted libvirt network with the router and the DHCP and DNS service.

The VMs know only the host's MAC address for their gateway, so they need no announcement when they are adopted
or given back. The switch sorts the frames for that address instead.
"""

from __future__ import annotations

from collections.abc import Iterator

from openflow_apps.qos.app import FROM_GATEWAY
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.adopted_host import AdoptedHost
from vswitchctl.model.switch import SERVICE, SwitchService
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import apart, load, resubmit, set_field
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import MESH, NETWORK
from vswitchctl.pipeline.tables import ARP_ND, NEXT, QOS_FROM, QOS_TO

# These priorities are below those with which the service takes DHCP and DNS requests.
TO_HOST = 119
TO_ROUTER = 118


def adopted_host_flows(host: AdoptedHost, service: SwitchService | None) -> Iterator[Flow]:
    flow_cookie = cookie(host.owner)
    to_host: Match = {NETWORK: host.tag, f.ETH_DST: host.mac}
    if host.gateway:
        ipv4: Match = {**to_host, f.ETH_TYPE: f.ETH_TYPE_IPV4}
        yield flow(ARP_ND, TO_HOST, {**ipv4, f.IPV4_DST: host.address}, (), NEXT, cookie=flow_cookie)
        yield flow(ARP_ND, TO_ROUTER, ipv4, [set_field(f.ETH_DST, host.gateway)], NEXT, cookie=flow_cookie)
    if service is None:
        return
    # The service asks in the host's name, and gets a copy of each reply.
    request: Match = {f.IN_PORT: service.ofport, f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REQUEST}
    yield flow(ARP_ND, TO_HOST, request, [set_field(f.ARP_SHA, host.mac)], NEXT, cookie=flow_cookie)
    # A flood of the rewritten request must contain no meter (see `apart`).
    yield flow(QOS_TO, FROM_GATEWAY, request, (), NEXT, cookie=flow_cookie)
    reply: Match = {**to_host, f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REPLY}
    copy = apart(set_field(f.ETH_DST, service.mac), load(MESH, SERVICE), resubmit(QOS_FROM))
    yield flow(ARP_ND, TO_HOST, reply, [copy], NEXT, cookie=flow_cookie)
