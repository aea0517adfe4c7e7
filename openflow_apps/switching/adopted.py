"""The flows that let an adopted network behave like its Linux bridge. See `features/adoption/__init__.py`.

The VMs know only the host's MAC address for their gateway, so they need no announcement when they are adopted
or given back. If the topology has a router or a DHCP service there, the switch sorts the frames for that
address.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from openflow_apps.qos.app import FROM_GATEWAY
from openflow_apps.switching.host_replies import host_reply_parts
from openflow_apps.switching.l2 import SHARED
from openflow_apps.switching.ports import table_after_classify
from openflow_apps.through_host import REPLY
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.adopted_networks import FEATURE, AdoptedHost, AdoptedNetwork, AdoptedRouter
from vswitchctl.model.switch import SERVICE, KnownMac, Membership, Switch, SwitchPort, SwitchService
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    VID_PRESENT,
    apart,
    ct,
    ct_clear,
    load,
    load_live_port,
    resubmit,
    set_field,
)
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import LEARN, MESH, NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import (
    ARP_ND,
    CLASSIFY,
    CLIENT_PORT,
    FORWARD_REPLY,
    GATEWAY,
    HOST_REPLIES,
    L2_LEARNING,
    L2_LOOKUP,
    NEXT,
    QOS_FROM,
    QOS_TO,
    Table,
)

TAGGED = 50
"""The priority in table classify, below the flows for the VLANs that the topology declares."""

TO_HOST = 119
"""The priority in table arp_nd, below the flows with which the service takes DHCP and DNS requests."""

# The priorities in table gateway.
NOT_ROUTED = 200
OWN_ADDRESS = 88
TO_ROUTER = 87
MAY_BE_REPLY = 86

# The priorities in table forward_reply.
IS_REPLY = 100
DEFAULT = 0

_ANY_TAG = VID_PRESENT, VID_PRESENT


@dataclass(frozen=True)
class Adopted(BuiltFromParts):
    """The app for adopted networks. It adds no flows to other bridges."""

    name: str = "adopted"
    tables: tuple[Table, ...] = (FORWARD_REPLY, HOST_REPLIES, CLIENT_PORT)
    reads: tuple[str, ...] = ("macs", "ports", "services", "features")

    def parts(self, switch: Switch) -> Iterator[Part]:
        for network in switch.features.get(FEATURE, ()):
            service = next((service for service in switch.services if service.tag == network.tag), None)
            yield Part(network.tag, (network, service), _network_flows)
            yield from _port_parts(switch, network)
            yield from host_reply_parts(switch, network)


def _port_parts(switch: Switch, network: AdoptedNetwork) -> Iterator[Part]:
    for port in switch.ports:
        if port.owner == network.link:
            yield from _fallback_parts(switch, network.tag, port.ofport)
        is_unchecked = port.owner == network.link or (port.endpoint and port.security is None)
        for membership in port.memberships:
            if membership.tag == network.tag and network.passes_tags and is_unchecked:
                yield Part(("tagged", port.ofport), (port, membership), _tagged_flows)


def _tagged_flows(port: SwitchPort, membership: Membership) -> Iterator[Flow]:
    """Admit a frame with its tag. It skips table arp_nd, whose addresses are those of the untagged frames."""
    next_table = QOS_FROM if port.endpoint else table_after_classify(port)
    actions = [load(NETWORK, membership.tag), load(LEARN, int(membership.learn))]
    match: Match = {f.IN_PORT: port.ofport, f.VLAN_VID: _ANY_TAG}
    yield flow(CLASSIFY, TAGGED, match, actions, next_table, cookie=cookie(port.owner))


def _fallback_parts(switch: Switch, tag: int, link: int) -> Iterator[Part]:
    """Send a VM's frames to its former bridge if its port is gone, as after a restart without the daemon."""
    endpoints = {port.ofport for port in switch.ports if port.endpoint}
    for entry in switch.macs:
        if entry.tag == tag and entry.ofport in endpoints:
            yield Part(("fallback", tag, entry.mac), (entry, link), _fallback_flows)


def _fallback_flows(entry: KnownMac, link: int) -> Iterator[Flow]:
    # Traces and flow queries read the port from the plain load.
    actions = [load(OUT_PORT, entry.ofport), load_live_port(OUT_PORT, entry.ofport, link)]
    match: Match = {NETWORK: entry.tag, f.ETH_DST: entry.mac}
    yield flow(L2_LOOKUP, SHARED, match, actions, NEXT, cookie=cookie(entry.owner))


def _network_flows(network: AdoptedNetwork, service: SwitchService | None) -> Iterator[Flow]:
    if network.passes_tags:  # A router would carry the tag into another network.
        tagged: Match = {NETWORK: network.tag, f.VLAN_VID: _ANY_TAG}
        yield flow(GATEWAY, NOT_ROUTED, tagged, (), L2_LEARNING, cookie=cookie(network.owner))
    if network.host is not None and network.router is not None:
        yield from _router_flows(network, network.host, network.router)
    if network.host is not None and service is not None:
        yield from _service_flows(network, network.host, service)


def _router_flows(network: AdoptedNetwork, host: AdoptedHost, router: AdoptedRouter) -> Iterator[Flow]:
    """Hand the router only those packets for the host's MAC address that libvirt could not deliver."""
    mark = cookie(network.owner)
    to_host: Match = {NETWORK: network.tag, f.ETH_DST: host.mac, f.ETH_TYPE: f.ETH_TYPE_IPV4}
    to_router = [set_field(f.ETH_DST, router.mac), resubmit(GATEWAY)]
    yield flow(GATEWAY, OWN_ADDRESS, {**to_host, f.IPV4_DST: host.address}, (), L2_LEARNING, cookie=mark)
    for prefix in router.prefixes:
        yield flow(GATEWAY, TO_ROUTER, {**to_host, f.IPV4_DST: prefix}, to_router, cookie=mark)
    for address in router.floating:
        yield flow(GATEWAY, TO_ROUTER, {**to_host, f.IPV4_SRC: address}, to_router, cookie=mark)
    look_up = [ct_clear(), ct(router.zone, table=FORWARD_REPLY)]
    for address in router.targets:
        yield flow(GATEWAY, MAY_BE_REPLY, {**to_host, f.IPV4_SRC: address}, look_up, cookie=mark)
    if router.targets:
        reply: Match = {NETWORK: network.tag, f.CT_STATE: REPLY}
        yield flow(FORWARD_REPLY, IS_REPLY, reply, [ct_clear(), *to_router], cookie=mark)
        go_on = [ct_clear(), resubmit(L2_LEARNING)]
        yield flow(FORWARD_REPLY, DEFAULT, {NETWORK: network.tag}, go_on, cookie=mark)


def _service_flows(network: AdoptedNetwork, host: AdoptedHost, service: SwitchService) -> Iterator[Flow]:
    """Let the service ask for MAC addresses in the host's name, and give it a copy of each reply."""
    mark = cookie(network.owner)
    request: Match = {f.IN_PORT: service.ofport, f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REQUEST}
    yield flow(ARP_ND, TO_HOST, request, [set_field(f.ARP_SHA, host.mac)], NEXT, cookie=mark)
    # A flood of the rewritten request must contain no meter (see `apart`).
    yield flow(QOS_TO, FROM_GATEWAY, request, (), NEXT, cookie=mark)
    to_host: Match = {NETWORK: network.tag, f.ETH_DST: host.mac}
    reply: Match = {**to_host, f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REPLY}
    copy = apart(set_field(f.ETH_DST, service.mac), load(MESH, SERVICE), resubmit(QOS_FROM))
    yield flow(ARP_ND, TO_HOST, reply, [copy], NEXT, cookie=mark)


APP = Adopted()
