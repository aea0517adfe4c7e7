"""The flows with which a gateway sends ARP requests on a LAN that several hosts share.

Every receiver of a request updates its entry for the sender (RFC 826), so only the active host may name the
gateway's address. A request from 0.0.0.0 is not an alternative, because it claims the wanted address, and a
booting machine then gives that address up (RFC 5227 section 2.1.1).

A standby host therefore asks from a link-local address. Routers ignore a sender outside their subnet, so the
active host repeats that request as the gateway, and shares each reply with the standby hosts.

    standby --- request for X (from 169.254.255.n) ---> active
    active  --- request for X (from the gateway) -----> X
    X       --- reply --------------------------------> active --- copy to 03:76:00:00:00:02 ---> standby

Most machines answer the standby host's own request too. Flows repeat the request and share the reply, so the
active host's daemon need not run. A host that is about to give the gateway up, or that receives nothing, asks
like a standby host.

The unused target MAC address of a standby host's request tells the active host for which gateway address it
should repeat the request. To an endpoint, another host's request seems to come from its local gateway.
"""

from collections.abc import Iterator, Sequence

from openflow_apps.lan.gateway import (
    ARP_OR_ND,
    REQUEST,
    next_table_of,
    output_templates,
    sending_variables,
)
from openflow_apps.lan.link_local import STANDBY_SENDERS, standby_sender
from openflow_apps.lan.vlan_probe import FORGED
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import LanGateway, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    Action,
    clone,
    in_port,
    move,
    push_vlan,
    set_field,
    set_vlan,
)
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Var, flow
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT, Bits
from vswitchctl.pipeline.tables import CT_FROM, LAN_FROM, OUTPUT, Table

SHARED_REPLIES = 0x037600000002
"""The destination of the replies that the active host shares, which is a locally administered group."""

FROM_PEER = ARP_OR_ND - 5
"""The priority in table lan_from of the flows for other hosts' requests, and for the replies to them."""

_UNICAST = (0, f.GROUP_BIT)
_REQUEST: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REQUEST}
_REPLY: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REPLY}

_ON_BEHALF_OF = Bits(f.ARP_THA, 0, 32, f.ARP_THA.name)
"""A standby host puts the gateway's address here. The field has no meaning in a request (RFC 826)."""

# The request is always a broadcast, because the active host must receive it too.
_ASK_AS_STANDBY = output_templates(
    REQUEST,
    _REQUEST,
    set_field(f.ETH_DST, f.BROADCAST_MAC),
    set_field(f.ARP_SHA, Var("mac")),
    move(f.ARP_SPA, _ON_BEHALF_OF),
    set_field(f.ARP_SPA, Var("address")),
)


def request_flows(ports: Sequence[SwitchPort], gateways: Sequence[LanGateway]) -> Iterator[Flow]:
    """Yield the flows for the ARP requests of a bridge's gateways. `ports` contains their uplinks."""
    ipv4_gateways = [gateway for gateway in gateways if _ipv4_addresses(gateway)]
    for port in ports:
        on_port = [gateway for gateway in ipv4_gateways if gateway.ofport == port.ofport]
        if on_port:
            forged: Match = {OUT_PORT: port.ofport, f.ETH_DST: SHARED_REPLIES}
            yield flow(OUTPUT, FORGED, forged, cookie=cookie(port.owner))
        for gateway in on_port:
            yield from _peer_request_flows(gateway)
            if _may_name_gateway(gateway):
                yield from _active_flows(gateway, next_table_of(port))
            else:
                yield from _standby_flows(gateway, next_table_of(port))


def _ipv4_addresses(gateway: LanGateway) -> list[int]:
    return [address for version, address in gateway.addresses if version == 4]


def _may_name_gateway(gateway: LanGateway) -> bool:
    return gateway.answers and not gateway.is_leaving


def _from_lan(gateway: LanGateway, match: Match, actions: Sequence[Action], goto: Table | None) -> Flow:
    arriving: Match = {f.IN_PORT: gateway.ofport, NETWORK: gateway.tag, **match}
    return flow(LAN_FROM, FROM_PEER, arriving, actions, goto, cookie=cookie(gateway.owner))


def _send_back(gateway: LanGateway, *changes: Action) -> Action:
    """Return the action that sends a changed copy of an ARP packet back to the LAN, as this host's own."""
    sender = [set_field(f.ETH_SRC, gateway.mac), set_field(f.ARP_SHA, gateway.mac)]
    tagging = [] if gateway.vid is None else [push_vlan(), set_vlan(gateway.vid)]
    return clone(*changes, *sender, *tagging, in_port())


def _peer_request_flows(gateway: LanGateway) -> Iterator[Flow]:
    """Yield the flows that receive other hosts' requests, from which no endpoint may learn their MACs.

    The requests skip the uplink's limits, because the flood of a rewritten frame must meet no meter (see
    `apart`).
    """
    as_local_gateway = set_field(f.ARP_SHA, gateway.gateway)
    for address in _ipv4_addresses(gateway):
        of_active: Match = {**_REQUEST, f.ARP_SPA: address}
        yield _from_lan(gateway, {**of_active, f.ETH_DST: f.BROADCAST_MAC}, [as_local_gateway], CT_FROM)
        # A unicast request is the probe of a next hop, whose reply must return to the host that counts it.
        as_standby = set_field(f.ARP_SPA, standby_sender(gateway.mac))
        yield _from_lan(gateway, {**of_active, f.ETH_DST: _UNICAST}, [as_standby], CT_FROM)

        of_standby: Match = {**_REQUEST, f.ARP_SPA: STANDBY_SENDERS, f.ARP_THA: address}
        actions = [set_field(f.ARP_SPA, address), set_field(f.ARP_THA, 0)]
        if _may_name_gateway(gateway):
            actions.append(_send_back(gateway))
        yield _from_lan(gateway, of_standby, [*actions, as_local_gateway], CT_FROM)


def _active_flows(gateway: LanGateway, next_table: Table) -> Iterator[Flow]:
    """Yield the flows that share each reply.

    The copy names the machine as its target, because a switch with dynamic ARP inspection compares the sender
    with the frame's source, and because a host that does not know these copies must learn nothing from them.
    """
    share = _send_back(
        gateway,
        set_field(f.ETH_DST, SHARED_REPLIES),
        move(f.ARP_SHA, f.ARP_THA),
        move(f.ARP_SPA, f.ARP_TPA),
        set_field(f.ARP_SPA, standby_sender(gateway.mac)),
    )
    for address in _ipv4_addresses(gateway):
        reply: Match = {**_REPLY, f.ETH_DST: gateway.mac, f.ARP_TPA: address}
        yield _from_lan(gateway, reply, [share, set_field(f.ETH_DST, gateway.gateway)], next_table)
    yield _from_lan(gateway, {**_REPLY, f.ETH_DST: SHARED_REPLIES}, [], None)


def _standby_flows(gateway: LanGateway, next_table: Table) -> Iterator[Flow]:
    """Yield the flows that ask from a link-local address, and turn a shared reply into the machine's own."""
    ask = _ASK_AS_STANDBY[gateway.vid is not None]
    yield ask(cookie(gateway.owner), **sending_variables(gateway), address=standby_sender(gateway.mac))
    restore = [
        move(f.ARP_THA, f.ETH_SRC),
        move(f.ARP_THA, f.ARP_SHA),
        move(f.ARP_TPA, f.ARP_SPA),
        set_field(f.ETH_DST, gateway.gateway),
        set_field(f.ARP_THA, gateway.gateway),
        set_field(f.ARP_TPA, standby_sender(gateway.mac)),
    ]
    yield _from_lan(gateway, {**_REPLY, f.ETH_DST: SHARED_REPLIES}, restore, next_table)
