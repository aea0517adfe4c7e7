"""Gateways on physical LANs: each host sends from a MAC of its own, and one of them answers for the address.

Tables lan_from and lan_to, between a physical LAN and the rest of the pipeline, where a gateway has one MAC.
A physical switch learns on which port a MAC is, so it may see none from two hosts. Each host takes what comes
for its own MAC: while another one takes over, packets go on to either. Only the host that answers announces
itself. All ask for MACs without the gateway's address: neighbours would send to the host that asks, and so
would endpoints of other hosts, which have a gateway of their own.

Heartbeats are CCMs of IEEE 802.1ag, which Open vSwitch makes and hears at a patch port (`cfm_mpid` in
ovs-vswitchd.conf.db(5)).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import LanGateway, LanWatch, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    VID_PRESENT,
    Action,
    clone,
    load,
    output,
    pop_vlan,
    push_vlan,
    set_field,
    set_vlan,
)
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import CT_FROM, LAN_FROM, LAN_TO, OUTPUT, QOS_FROM, Table

CCM = 0x012320000030
"""Where Open vSwitch sends extended CCMs: eth_addr_ccm_x in lib/cfm.h."""

HEARTBEAT, STRAY, ASKED, FOR_US, DEFAULT = 130, 120, 110, 100, 0
"""Priorities of lan_from: heartbeats, those not heard here, ARP and ND, the gateway's MACs, the rest."""

ANNOUNCED, ASKING, ANSWERING, SENT, PLAIN = 130, 120, 110, 100, 0
"""Priorities of lan_to: announcements, requests, other ARP and ND, other frames of the gateway, the rest."""

_IN: Match = {f.IN_PORT: Var("port"), NETWORK: Var("network")}
_OUT: Match = {NETWORK: Var("network"), OUT_PORT: Var("port")}
_SENT: Match = {**_OUT, f.ETH_SRC: Var("gateway")}
_ND: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_CODE: 0}
_TO_GROUP = (f.GROUP_BIT, f.GROUP_BIT)


def _after(port: SwitchPort) -> Table:
    return CT_FROM if port.limits is None else QOS_FROM


_FROM = {
    after: Template(LAN_FROM, DEFAULT, {f.IN_PORT: Var("port")}, goto=after) for after in (CT_FROM, QOS_FROM)
}
_FOR_US = {
    after: Template(
        LAN_FROM, FOR_US, {**_IN, f.ETH_DST: Var("mac")}, [set_field(f.ETH_DST, Var("gateway"))], goto=after
    )
    for after in (CT_FROM, QOS_FROM)
}
# A physical switch that has forgotten where the gateway's common MAC is floods: one host alone may route it.
_FOR_ANOTHER = Template(LAN_FROM, FOR_US, {**_IN, f.ETH_DST: Var("gateway")})
_ASKED = {
    4: Template(
        LAN_FROM,
        ASKED,
        {
            **_IN,
            f.ETH_DST: _TO_GROUP,
            f.ETH_TYPE: f.ETH_TYPE_ARP,
            f.ARP_OP: f.ARP_REQUEST,
            f.ARP_TPA: Var("address"),
        },
    ),
    6: Template(
        LAN_FROM,
        ASKED,
        {**_IN, f.ETH_DST: _TO_GROUP, **_ND, f.ICMPV6_TYPE: f.ICMPV6_NS, f.ND_TARGET: Var("address")},
    ),
}
# Endpoints here have a gateway of their own. The same for IPv4 is a request for its address.
_ANNOUNCED_BY_ANOTHER = Template(
    LAN_FROM,
    ASKED,
    {**_IN, f.ETH_DST: _TO_GROUP, **_ND, f.ICMPV6_TYPE: f.ICMPV6_NA, f.ND_TARGET: Var("address")},
)
_CCM: Match = {f.ETH_TYPE: f.ETH_TYPE_CFM, f.ETH_DST: CCM}
_HEARD = Template(LAN_FROM, HEARTBEAT, {**_IN, **_CCM}, [load(OUT_PORT, Var("watch"))], goto=OUTPUT)
_STRAY = Template(LAN_FROM, STRAY, {f.IN_PORT: Var("port"), **_CCM})
_BEAT = Template(
    LAN_FROM,
    HEARTBEAT,
    {f.IN_PORT: Var("port")},
    [set_field(f.ETH_SRC, Var("mac")), load(OUT_PORT, Var("uplink"))],
    goto=OUTPUT,
)


def _leave(tagged: bool, /) -> list[Action]:
    return [push_vlan(), set_vlan(Var("vid")), output(Var("port"))] if tagged else [output(Var("port"))]


def _sent(priority: int, match: Match, *changes: Action) -> dict[bool, Template]:
    """A frame of the gateway, with this host's MAC. Of a flood that goes on this is a copy."""
    return {
        tagged: Template(
            LAN_TO,
            priority,
            {**_SENT, **match},
            [clone(set_field(f.ETH_SRC, Var("mac")), *changes, *_leave(tagged))],
        )
        for tagged in (False, True)
    }


_PLAIN = {
    False: Template(LAN_TO, PLAIN, _OUT, _leave(False)),
    True: Template(LAN_TO, PLAIN, _OUT, [*_leave(True), pop_vlan()]),
}
_ARP: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP}
_OWN_SHA = set_field(f.ARP_SHA, Var("mac"))
_ADVERTISEMENT: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NA}
_ANNOUNCEMENT: dict[int, Match] = {
    4: {**_ARP, f.ARP_TPA: Var("address")},
    6: {**_ADVERTISEMENT, f.ETH_DST: _TO_GROUP},
}
_REQUEST: Match = {**_ARP, f.ARP_OP: f.ARP_REQUEST}
_SOLICITATION: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NS}
_FRAMES = _sent(SENT, {})
_ARPS = _sent(ANSWERING, _ARP, _OWN_SHA)
_ADVERTISEMENTS = _sent(ANSWERING, _ADVERTISEMENT, set_field(f.ND_TLL, Var("mac")))
_GRATUITOUS = _sent(ANNOUNCED, _ANNOUNCEMENT[4], _OWN_SHA)
# Without the gateway's address: an ARP probe (RFC 5227 section 1.1), which all hosts answer; a neighbour
# solicitation from a link-local address.
_PROBES = _sent(ASKING, _REQUEST, _OWN_SHA, set_field(f.ARP_SPA, 0))
_LOCAL_SOLICITATIONS = _sent(
    ASKING, _SOLICITATION, set_field(f.ND_SLL, Var("mac")), set_field(f.IPV6_SRC, Var("address"))
)
_UNANNOUNCED = {
    version: Template(LAN_TO, ANNOUNCED, {**_SENT, **match}) for version, match in _ANNOUNCEMENT.items()
}


def link_local(mac: int) -> int:
    """The link-local address that a MAC has by default: RFC 4291 section 2.5.6 and appendix A."""
    return 0xFE80 << 112 | ((mac >> 24 << 40 | 0xFFFE << 24 | mac & 0xFFFFFF) ^ 1 << 57)


def gateway_flows(gateway: LanGateway, after: Table) -> Iterator[Flow]:
    """The flows of one network's gateway at one uplink."""
    mark = cookie(gateway.owner)
    here = {"port": gateway.ofport, "network": gateway.tag}
    yield _FOR_US[after](mark, **here, mac=gateway.mac, gateway=gateway.gateway)
    tagged, macs = gateway.vid is not None, {"gateway": gateway.gateway, "mac": gateway.mac}
    way = {**here, **macs, **({} if gateway.vid is None else {"vid": VID_PRESENT | gateway.vid})}
    versions = {version for version, _ in gateway.addresses}
    yield _FRAMES[tagged](mark, **way)
    if 4 in versions:
        yield _ARPS[tagged](mark, **way)
        yield _PROBES[tagged](mark, **way)
    if 6 in versions:
        yield _ADVERTISEMENTS[tagged](mark, **way)
        yield _LOCAL_SOLICITATIONS[tagged](mark, **way, address=link_local(gateway.mac))
    for version, address in gateway.addresses:
        if version == 6:
            yield _ANNOUNCED_BY_ANOTHER(mark, **here, address=address)
    common = *gateway.addresses, *((4, address) for address in gateway.pool)
    own, others = (((4, address) for address in some) for some in (gateway.own, gateway.others))
    for version, address in (*(common if gateway.answers else ()), *own):
        if version == 4:
            yield _GRATUITOUS[tagged](mark, **way, address=address)
    if not gateway.answers:
        yield _FOR_ANOTHER(mark, **here, gateway=gateway.gateway)
        if 6 in versions:
            yield _UNANNOUNCED[6](mark, **here, gateway=gateway.gateway)
    for version, address in (*(() if gateway.answers else common), *others):
        yield _ASKED[version](mark, **here, address=address)
        if version == 4:
            yield _UNANNOUNCED[4](mark, **here, gateway=gateway.gateway, address=address)


def lan_flows(
    ports: Sequence[SwitchPort], gateways: Sequence[LanGateway], watches: Collection[LanWatch]
) -> Iterator[Flow]:
    """The flows of both tables. ports: those that lead to a LAN with a gateway, and those of heartbeats."""
    after = {port.ofport: _after(port) for port in ports}
    watching = {watch.ofport for watch in watches}
    for port in ports:
        if port.ofport not in watching:
            yield _FROM[after[port.ofport]](cookie(port.owner), port=port.ofport)
            yield _STRAY(cookie(port.owner), port=port.ofport)
        for part in port.memberships:
            if part.gateway:
                vid = {} if part.vid is None else {"vid": VID_PRESENT | part.vid}
                yield _PLAIN[part.vid is not None](
                    cookie(port.owner), network=part.tag, port=port.ofport, **vid
                )
    for gateway in gateways:
        yield from gateway_flows(gateway, after[gateway.ofport])
    for watch in watches:
        mark = cookie(watch.owner)
        yield _HEARD(mark, port=watch.uplink, network=watch.tag, watch=watch.ofport)
        yield _BEAT(mark, port=watch.ofport, mac=watch.mac, uplink=watch.uplink)
