"""The flows that connect a distributed gateway to a physical LAN.

A gateway has the same MAC address on all hosts, which would confuse physical switches. On the LAN, each host
therefore uses its own MAC address.

Only the active host announces the gateway's IP address. Standby hosts still forward the frames that they
receive, so traffic continues during a failover. Their requests never use the gateway's IP address as
the source, because they would act as announcements (see `arp_requests.py`).

The hosts monitor each other with IEEE 802.1ag heartbeats (`cfm_mpid` in ovs-vswitchd.conf.db(5)).

Table lan_from replaces the per-host MAC address with the shared one, and table lan_to does the reverse:

    LAN --(to this host's MAC)--> lan_from --(to the shared MAC)--> router
    LAN <-(from this host's MAC)-- lan_to <--(from the shared MAC)-- router

A frame from an uplink enters table lan_from only if several hosts share the LAN and the frame's network has a
gateway. A standby host routes a packet for its own MAC address, because a neighbour may still have that
address cached. From a request for the gateway's address, it only learns the sender.
"""

from collections.abc import Collection, Iterator, Sequence

from openflow_apps.lan.vlan_probe import FORGED
from vswitchctl.model.flow import Flow
from vswitchctl.model.ip_numbers import link_local_number
from vswitchctl.model.switch import LanGateway, LanWatch, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    VID_PRESENT,
    Action,
    clone,
    output,
    pop_vlan,
    push_vlan,
    set_field,
    set_vlan,
)
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import CT_FROM, LAN_FROM, LAN_TO, OUTPUT, QOS_FROM, Table

CCM_DESTINATION = 0x012320000030
"""The destination MAC address of extended CFM heartbeats (eth_addr_ccm_x in lib/cfm.h of Open vSwitch)."""

# The flow priorities in table lan_from, which receives frames from a physical LAN.
# `HEARTBEAT` is for the CFM heartbeats of an uplink that takes part in failover. `STRAY` is for dropping
# them on all other uplinks.
HEARTBEAT = 130
STRAY = 120
ARP_OR_ND = 110
TO_GATEWAY = 100
DEFAULT = 0


# The flow priorities in table lan_to, which sends frames to a physical LAN.
# - `ANNOUNCED`, `REQUEST` and `REPLY` are for the gateway's ARP and ND messages.
# - `FROM_GATEWAY` is for all remaining frames from the gateway.
# - `PLAIN` is for frames that do not come from the gateway.
ANNOUNCED = 130
REQUEST = 120
REPLY = 110
FROM_GATEWAY = 100
PLAIN = 0


# In the templates, the variable "gateway" is the MAC address that all hosts share, and "mac" is this host's
# MAC address on the LAN. "watch" is the patch port that sends and receives the heartbeats.
_IN_THROUGH_UPLINK: Match = {f.IN_PORT: Var("port"), NETWORK: Var("network")}
_OUT_THROUGH_UPLINK: Match = {NETWORK: Var("network"), OUT_PORT: Var("port")}
_FROM_GATEWAY: Match = {**_OUT_THROUGH_UPLINK, f.ETH_SRC: Var("gateway")}
_ND: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_CODE: 0}
_MULTICAST = (f.GROUP_BIT, f.GROUP_BIT)


def next_table_of(port: SwitchPort) -> Table:
    """Return the table in which the frames from an uplink continue."""
    return CT_FROM if port.limits is None else QOS_FROM


_FROM_UPLINK = {
    next_table: Template(LAN_FROM, DEFAULT, {f.IN_PORT: Var("port")}, goto=next_table)
    for next_table in (CT_FROM, QOS_FROM)
}
_TO_LOCAL_GATEWAY = {
    next_table: Template(
        LAN_FROM,
        TO_GATEWAY,
        {**_IN_THROUGH_UPLINK, f.ETH_DST: Var("mac")},
        [set_field(f.ETH_DST, Var("gateway"))],
        goto=next_table,
    )
    for next_table in (CT_FROM, QOS_FROM)
}
# A physical switch floods frames for the gateway if it has forgotten the gateway's MAC address.
# Standby hosts drop frames for the gateway's shared MAC address, so that only the active host routes them.
_DROP_ON_STANDBY = Template(LAN_FROM, TO_GATEWAY, {**_IN_THROUGH_UPLINK, f.ETH_DST: Var("gateway")})
_DROP_REQUEST = {
    4: Template(
        LAN_FROM,
        ARP_OR_ND,
        {
            **_IN_THROUGH_UPLINK,
            f.ETH_DST: _MULTICAST,
            f.ETH_TYPE: f.ETH_TYPE_ARP,
            f.ARP_OP: f.ARP_REQUEST,
            f.ARP_TPA: Var("address"),
        },
    ),
    6: Template(
        LAN_FROM,
        ARP_OR_ND,
        {
            **_IN_THROUGH_UPLINK,
            f.ETH_DST: _MULTICAST,
            **_ND,
            f.ICMPV6_TYPE: f.ICMPV6_NS,
            f.ND_TARGET: Var("address"),
        },
    ),
}
# Drop other hosts' advertisements of the gateway, so that endpoints keep their local gateway.
# Gratuitous ARP needs no extra flow, because the flows for ARP requests already match it.
_ANNOUNCED_BY_ANOTHER = Template(
    LAN_FROM,
    ARP_OR_ND,
    {
        **_IN_THROUGH_UPLINK,
        f.ETH_DST: _MULTICAST,
        **_ND,
        f.ICMPV6_TYPE: f.ICMPV6_NA,
        f.ND_TARGET: Var("address"),
    },
)
_CCM: Match = {f.ETH_TYPE: f.ETH_TYPE_CFM, f.ETH_DST: CCM_DESTINATION}
_RECEIVE_HEARTBEAT = Template(LAN_FROM, HEARTBEAT, {f.IN_PORT: Var("port"), **_CCM}, [output(Var("watch"))])
_DROP_STRAY_HEARTBEAT = Template(LAN_FROM, STRAY, {f.IN_PORT: Var("port"), **_CCM})
# Other hosts accept heartbeats in every routed network, so drop those that an endpoint sends to the LAN.
_DROP_FORGED_HEARTBEAT = Template(OUTPUT, FORGED, {OUT_PORT: Var("port"), **_CCM})


def _output_actions(tagged: bool, /) -> list[Action]:
    return [push_vlan(), set_vlan(Var("vid")), output(Var("port"))] if tagged else [output(Var("port"))]


def output_templates(priority: int, match: Match, *changes: Action) -> dict[bool, Template]:
    """Return the flow templates that send a gateway's frame to the LAN from this host's MAC address.

    The key is True for a network that has a VLAN tag on the uplink.

    The flows modify a copy, because the original frame may still be flooded to other ports.
    """
    return {
        tagged: Template(
            LAN_TO,
            priority,
            {**_FROM_GATEWAY, **match},
            [clone(set_field(f.ETH_SRC, Var("mac")), *changes, *_output_actions(tagged))],
        )
        for tagged in (False, True)
    }


# The key is True for a tagged network. The tag is popped again, because other ports may get the frame too.
_PLAIN = {
    False: Template(LAN_TO, PLAIN, _OUT_THROUGH_UPLINK, _output_actions(False)),
    True: Template(LAN_TO, PLAIN, _OUT_THROUGH_UPLINK, [*_output_actions(True), pop_vlan()]),
}
_ARP: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP}
_SET_ARP_SENDER_MAC = set_field(f.ARP_SHA, Var("mac"))
_ADVERTISEMENT: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NA}
# By IP version, the frames that announce the gateway: gratuitous ARP, and multicast advertisements.
_ANNOUNCEMENT: dict[int, Match] = {
    4: {**_ARP, f.ARP_TPA: Var("address")},
    6: {**_ADVERTISEMENT, f.ETH_DST: _MULTICAST},
}
_SOLICITATION: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NS}
# These templates send a frame to the LAN. Their key is True for a tagged network too.
_SEND_OTHER_FRAME = output_templates(FROM_GATEWAY, {})
_SEND_ARP = output_templates(REPLY, _ARP, _SET_ARP_SENDER_MAC)
_SEND_ADVERTISEMENT = output_templates(REPLY, _ADVERTISEMENT, set_field(f.ND_TLL, Var("mac")))
_SEND_GRATUITOUS_ARP = output_templates(ANNOUNCED, _ANNOUNCEMENT[4], _SET_ARP_SENDER_MAC)
# A solicitation comes from a link-local address, so that it changes no entry for the gateway's address.
_SEND_SOLICITATION = output_templates(
    REQUEST, _SOLICITATION, set_field(f.ND_SLL, Var("mac")), set_field(f.IPV6_SRC, Var("address"))
)
_DROP_ANNOUNCEMENT = {
    version: Template(LAN_TO, ANNOUNCED, {**_FROM_GATEWAY, **match})
    for version, match in _ANNOUNCEMENT.items()
}


def _divide_addresses(gateway: LanGateway) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
    """Return the addresses that this host announces, and those that it leaves to other hosts.

    Each address is a pair of the IP version and the address as an integer.
    """
    # The active host announces the gateway's addresses and the NAT pool. The addresses in `own` and `others`
    # belong to one particular host, whichever host is active.
    pool = [(4, address) for address in gateway.pool]
    shared = [*gateway.addresses, *pool]
    local = [(4, address) for address in gateway.own]
    remote = [(4, address) for address in gateway.others]
    is_active_host = gateway.answers
    if is_active_host:
        return shared + local, remote
    return local, shared + remote


def gateway_flows(gateway: LanGateway, next_table: Table) -> Iterator[Flow]:
    """Yield the flows that connect the gateway of one network to one uplink.

    `next_table` is the table in which the frames from the uplink continue. `gateway.gateway` is the MAC
    address that all hosts share, and `gateway.mac` is this host's MAC address on the LAN.
    """
    flow_cookie = cookie(gateway.owner)
    uplink = {"port": gateway.ofport, "network": gateway.tag}
    yield _TO_LOCAL_GATEWAY[next_table](flow_cookie, **uplink, mac=gateway.mac, gateway=gateway.gateway)
    yield from _sending_flows(gateway, flow_cookie)
    yield from _announcement_flows(gateway, flow_cookie)


def sending_variables(gateway: LanGateway) -> dict[str, int]:
    """Return the variables of the templates that `output_templates` builds."""
    variables = {
        "port": gateway.ofport,
        "network": gateway.tag,
        "gateway": gateway.gateway,
        "mac": gateway.mac,
    }
    if gateway.vid is not None:
        variables["vid"] = VID_PRESENT | gateway.vid
    return variables


def _sending_flows(gateway: LanGateway, flow_cookie: int) -> Iterator[Flow]:
    """Yield the flows that send the gateway's frames to the LAN from this host's MAC address."""
    tagged = gateway.vid is not None
    variables = sending_variables(gateway)
    versions = {version for version, _ in gateway.addresses}
    yield _SEND_OTHER_FRAME[tagged](flow_cookie, **variables)
    if 4 in versions:
        yield _SEND_ARP[tagged](flow_cookie, **variables)
    if 6 in versions:
        yield _SEND_ADVERTISEMENT[tagged](flow_cookie, **variables)
        yield _SEND_SOLICITATION[tagged](flow_cookie, **variables, address=link_local_number(gateway.mac))


def _announcement_flows(gateway: LanGateway, flow_cookie: int) -> Iterator[Flow]:
    """Yield the flows that let only one host announce each address and answer the requests for it."""
    uplink = {"port": gateway.ofport, "network": gateway.tag}
    tagged = gateway.vid is not None
    variables = sending_variables(gateway)
    ipv6_addresses = [address for version, address in gateway.addresses if version == 6]
    announced_ips, suppressed_ips = _divide_addresses(gateway)

    # Every host ignores the other hosts' IPv6 advertisements, and sends its own gratuitous ARP.
    for address in ipv6_addresses:
        yield _ANNOUNCED_BY_ANOTHER(flow_cookie, **uplink, address=address)
    for version, address in announced_ips:
        if version == 4:
            yield _SEND_GRATUITOUS_ARP[tagged](flow_cookie, **variables, address=address)

    # A standby host drops frames for the shared MAC address. One flow stops all its IPv6 announcements.
    is_standby_host = not gateway.answers
    if is_standby_host:
        yield _DROP_ON_STANDBY(flow_cookie, **uplink, gateway=gateway.gateway)
        if ipv6_addresses:
            yield _DROP_ANNOUNCEMENT[6](flow_cookie, **uplink, gateway=gateway.gateway)

    # A host neither answers requests nor sends gratuitous ARP for the addresses of other hosts.
    for version, address in suppressed_ips:
        yield _DROP_REQUEST[version](flow_cookie, **uplink, address=address)
        if version == 4:
            yield _DROP_ANNOUNCEMENT[4](flow_cookie, **uplink, gateway=gateway.gateway, address=address)


def lan_flows(
    ports: Sequence[SwitchPort], gateways: Sequence[LanGateway], watches: Collection[LanWatch]
) -> Iterator[Flow]:
    """Yield the flows that connect a bridge's gateways to physical LANs.

    `ports` contains the gateways' uplinks and the patch ports that send failover heartbeats.
    """
    next_tables = {port.ofport: next_table_of(port) for port in ports}
    heartbeat_ports = {watch.ofport for watch in watches}
    for port in ports:
        if port.ofport not in heartbeat_ports:
            yield from _uplink_flows(port, next_tables[port.ofport])
    for gateway in gateways:
        yield from gateway_flows(gateway, next_tables[gateway.ofport])
    for watch in watches:
        flow_cookie = cookie(watch.owner)
        yield _RECEIVE_HEARTBEAT(flow_cookie, port=watch.uplink, watch=watch.ofport)
        copies = [_heartbeat_copy(watch.uplink, vid, watch.mac) for vid in watch.vids]
        yield flow(LAN_FROM, HEARTBEAT, {f.IN_PORT: watch.ofport}, copies, cookie=flow_cookie)


def _uplink_flows(port: SwitchPort, next_table: Table) -> Iterator[Flow]:
    """Yield an uplink's flows for the frames that are neither from nor to a gateway."""
    flow_cookie = cookie(port.owner)
    yield _FROM_UPLINK[next_table](flow_cookie, port=port.ofport)
    yield _DROP_STRAY_HEARTBEAT(flow_cookie, port=port.ofport)
    yield _DROP_FORGED_HEARTBEAT(flow_cookie, port=port.ofport)
    for membership in port.memberships:
        if membership.gateway:
            vlan_variables = {} if membership.vid is None else {"vid": VID_PRESENT | membership.vid}
            tagged = membership.vid is not None
            yield _PLAIN[tagged](flow_cookie, network=membership.tag, port=port.ofport, **vlan_variables)


def _heartbeat_copy(uplink: int, vid: int | None, mac: int) -> Action:
    tagging = [] if vid is None else [push_vlan(), set_vlan(vid)]
    return clone(set_field(f.ETH_SRC, mac), *tagging, output(uplink))
