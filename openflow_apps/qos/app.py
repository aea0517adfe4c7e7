"""The QoS app, which enforces rate limits, sets DSCP values and selects queues.

Each rate limit is an OpenFlow meter. A flow can have only one meter, so limiting both bits and packets takes
two tables.

Guaranteed rates use queues (see `vswitchctl/features/qos/compile_queues.py`).

A meter drops excess frames before any other action runs, and counts Ethernet frames without the frame check
sequence. Table qos_from sees neither the frames from links without limits, nor the requests that table arp_nd
has answered. The kernel preserves a frame's queue number across conntrack and patch ports, and any egress
port that has a queue with that number uses it.

On the kernel datapath, a meter in the flood of a rewritten ARP or ND message can hang Open vSwitch, so a
gateway's messages pass no inbound limit.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from operator import attrgetter

from openflow_apps.lan.link_local import STANDBY_SENDERS
from openflow_apps.qos import outside_counts, packet_in_shares, storm_control
from openflow_apps.switching.learning import NEIGHBOUR_MESSAGES
from vswitchctl.model.flow import Flow
from vswitchctl.model.meter import PACKETS_TO, RATE_TO, Meter, meter_id
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import PortLimits, Switch, SwitchPort
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.actions import Action, resubmit, set_field, set_queue
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.fields import (
    ARP_OP,
    ARP_REQUEST,
    ARP_SHA,
    ARP_SPA,
    ETH_DST,
    ETH_SRC,
    ETH_TYPE,
    ETH_TYPE_ARP,
    ETH_TYPE_IPV4,
    ETH_TYPE_IPV6,
    GROUP_BIT,
    IN_PORT,
    IP_DSCP,
)
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import (
    NEXT,
    OUTSIDE_FROM,
    OUTSIDE_TO,
    PUNT,
    QOS_FROM,
    QOS_FROM_PACKETS,
    QOS_TO,
    QOS_TO_PACKETS,
    STORM,
    UNKNOWN_STORM,
    Table,
)
from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.memo import function_cache

# The flow priorities in the QoS tables.
# - `FLOOD_TO_SENDER` is for the copy of a flooded frame that would return to its sender.
# - `FROM_GATEWAY` is for the ARP and ND messages of a gateway.
# - `MARKED` is for packets that get a DSCP value.
# - `LIMITED` is for rate-limited packets.
FLOOD_TO_SENDER = 110
FROM_GATEWAY = 105
MARKED = 110
LIMITED = 100
DEFAULT = 0


# The indexes (slots) of a port's meters for outbound bits and packets. The inbound ones follow.
# Do not change the indexes, because they are part of the OpenFlow meter IDs. Storm control uses 4 and above.
RATE_FROM = 0
PACKETS_FROM = 1


_UNICAST: Match = {ETH_DST: (0, GROUP_BIT)}
"""Only these frames are looked up in outside_to, because a flood has few lookups to spare."""

# Drop the sender's own copy of a flooded frame before it counts against the inbound rate limit.
_DROP_FLOOD_TO_SENDER = Template(QOS_TO, FLOOD_TO_SENDER, {IN_PORT: Var("port"), OUT_PORT: Var("port")})


@cache
def _limit_template(
    table: Table, goto: Table, metered: bool, queued: bool = False, counted: bool = False
) -> Template:
    """Return the flow template that applies a switch port's rate limit and queue, if it has them."""
    port_field = IN_PORT if table in (QOS_FROM, QOS_FROM_PACKETS) else OUT_PORT
    match: Match = {port_field: Var("port")}
    meter = Var("meter") if metered else None
    if counted and port_field is OUT_PORT:
        return Template(table, LIMITED + 1, {**match, **_UNICAST}, [resubmit(OUTSIDE_TO)], goto, meter=meter)
    return Template(table, LIMITED, match, _outbound_actions(queued, counted), goto, meter=meter)


@cache
def _dscp_template(ethertype: int, goto: Table, metered: bool, queued: bool, counted: bool) -> Template:
    match: Match = {IN_PORT: Var("port"), ETH_TYPE: ethertype}
    actions = [set_field(IP_DSCP, Var("dscp")), *_outbound_actions(queued, counted)]
    return Template(QOS_FROM, MARKED, match, actions, goto, meter=Var("meter") if metered else None)


def _outbound_actions(queued: bool, counted: bool) -> list[Action]:
    actions = [set_queue(Var("queue"))] if queued else []
    return [*actions, resubmit(OUTSIDE_FROM)] if counted else actions


@function_cache(maxsize=16384)
def _port_meters(limits: PortLimits) -> tuple[Meter, ...]:
    own_rates = _rate_meters(limits) if limits.nic is None else ()
    return (*own_rates, *storm_control.port_meters(limits))


def _rate_meters(limits: PortLimits) -> Iterator[Meter]:
    by_slot = (
        (RATE_FROM, limits.rate_from),
        (PACKETS_FROM, limits.packets_from),
        (RATE_TO, limits.rate_to),
        (PACKETS_TO, limits.packets_to),
    )
    for slot, limit in by_slot:
        if limit is not None:
            build_meter = meters.bits if slot in (RATE_FROM, RATE_TO) else meters.packets
            yield Meter(meter_id(limits.number, slot), build_meter(*limit), limits.owner)


class _PortFlowBuilder:
    """Builds the QoS flows of one port."""

    def __init__(self, port: SwitchPort, limits: PortLimits, counted: bool) -> None:
        self._counted = counted
        self._port = port.ofport
        self._limits = limits
        holder = limits.nic or limits
        self._number = holder.number
        self._cookie = cookie(holder.owner)

    def _build_flow(self, template: Template, slot: int | None, **values: int) -> Flow:
        if slot is not None:
            values["meter"] = meter_id(self._number, slot)
        return template(self._cookie, port=self._port, **values)

    def outbound_flows(self) -> Iterator[Flow]:
        """Yield the flows that limit the port's outbound traffic and pass it to storm control."""
        limits = self._limits
        # `limits_groups` is true if the port has a limit for broadcast or multicast.
        after_limits = STORM if limits.limits_groups else NEXT
        # The first limit applies in table qos_from. A second limit needs table qos_from_packets.
        first_slot, second_slot = _outbound_slots(limits)
        next_table = after_limits if second_slot is None else QOS_FROM_PACKETS
        metered = first_slot is not None
        queued = limits.queue > 0
        queue = {"queue": limits.queue} if queued else {}
        counted = self._counted and second_slot is None  # Only what has passed the last limit is counted.
        if metered or queued or limits.limits_groups:
            yield self._build_flow(
                _limit_template(QOS_FROM, next_table, metered, queued, counted), first_slot, **queue
            )
        if limits.dscp is not None:
            for ethertype in (ETH_TYPE_IPV4, ETH_TYPE_IPV6):
                template = _dscp_template(ethertype, next_table, metered, queued, counted)
                yield self._build_flow(template, first_slot, dscp=limits.dscp, **queue)
        if second_slot is not None:
            template = _limit_template(QOS_FROM_PACKETS, after_limits, metered=True, counted=self._counted)
            yield self._build_flow(template, second_slot)

    def inbound_flows(self) -> Iterator[Flow]:
        """Yield the flows that limit the port's inbound traffic."""
        limits = self._limits
        if not limits.limits_to:
            return
        yield _DROP_FLOOD_TO_SENDER(self._cookie, port=self._port)
        table = QOS_TO
        if limits.rate_to and limits.packets_to:
            table = QOS_TO_PACKETS
            yield self._build_flow(_limit_template(QOS_TO, table, metered=True), RATE_TO)
        for counted in {False, self._counted}:  # Only what has passed the last limit is counted.
            template = _limit_template(table, NEXT, metered=True, counted=counted)
            yield self._build_flow(template, PACKETS_TO if limits.packets_to else RATE_TO)


def _outbound_slots(limits: PortLimits) -> tuple[int | None, int | None]:
    """Return the meter indexes of a port's outbound limits, in the order in which the limits apply.

    The result always has two items. It is padded with None if the port has fewer than two limits.
    """
    slot_for_packets = None if limits.packets_from is None else PACKETS_FROM
    if limits.rate_from is None:
        return slot_for_packets, None
    return RATE_FROM, slot_for_packets


@dataclass(frozen=True)
class Qos(BuiltFromParts):
    """The app for rate limits, storm control, DSCP marking and each tenant's packet-in limit."""

    name: str = "qos"
    tables: tuple[Table, ...] = (
        QOS_FROM,
        QOS_FROM_PACKETS,
        STORM,
        UNKNOWN_STORM,
        QOS_TO,
        QOS_TO_PACKETS,
        PUNT,
        OUTSIDE_FROM,
        OUTSIDE_TO,
    )
    reads: tuple[str, ...] = ("owner", "networks", "ports", "routers", "next_hops", "nats", "features")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Split the QoS flows into separately cached sets, so that unchanged ports are not recompiled."""
        limits = [port.limits for port in switch.ports if port.limits is not None]
        inside = switch.features.get("inside")
        for port in switch.ports:
            versions = outside_counts.counted_versions(switch, port)
            if versions:
                yield Part(("outside", port.ofport), (port, versions), outside_counts.counting_flows)
            if port.limits is not None:
                yield Part(port.ofport, (port, port.limits, bool(versions)), _port_flows)
        if inside:
            for tenant, networks in group_by(switch.networks, attrgetter("tenant")).items():
                scope = switch.owner, [network.tag for network in networks], inside.subnets[tenant]
                yield Part(("inside", tenant), scope, outside_counts.inside_flows)
        defaults = cookie(switch.owner), bool(switch.networks), limits, bool(inside)
        yield Part("defaults", defaults, _default_flows)
        if any(limit is not None and limit.limits_to for limit in limits):
            for network in switch.networks:
                if network.gateway is not None:
                    arguments = (network.owner, network.tag, network.gateway)
                    yield Part(("gateway", network.tag), arguments, _gateway_flows)
        yield from packet_in_shares.share_parts(switch)

    def meters(self, switch: Switch) -> Iterator[Meter]:
        """Yield the meters that the QoS flows of one bridge use."""
        for port in switch.ports:
            if port.limits is not None:
                yield from _port_meters(port.limits)
        counted = (port for port in switch.ports if outside_counts.counted_versions(switch, port))
        yield from {meter for port in counted for meter in outside_counts.counting_meters(port).values()}
        yield from packet_in_shares.share_meters(switch)


def _default_flows(
    flow_cookie: int, has_networks: bool, limits: list[PortLimits], counted: bool
) -> Iterator[Flow]:
    if has_networks:
        yield flow(QOS_FROM, DEFAULT, {}, _outbound_actions(False, counted), NEXT, cookie=flow_cookie)
        yield flow(QOS_TO, DEFAULT, {}, goto=NEXT, cookie=flow_cookie)
        if counted:
            yield flow(QOS_TO, DEFAULT + 1, _UNICAST, [resubmit(OUTSIDE_TO)], NEXT, cookie=flow_cookie)
    yield from storm_control.default_flows(flow_cookie, limits)


def _gateway_flows(owner: Owner, tag: int, gateway: int) -> Iterator[Flow]:
    """Exempt a gateway's ARP and ND messages from the inbound limits.

    An uplink may rewrite them, and a flood must then contain no meter (see `apart`).
    """
    for message in NEIGHBOUR_MESSAGES:
        match: Match = {NETWORK: tag, ETH_SRC: gateway, **message}
        yield flow(QOS_TO, FROM_GATEWAY, match, goto=NEXT, cookie=cookie(owner))
    # The uplink also rewrites the requests of the gateway's other hosts (see `lan/arp_requests.py`).
    request: Match = {NETWORK: tag, ETH_TYPE: ETH_TYPE_ARP, ARP_OP: ARP_REQUEST}
    rewritten: tuple[Match, ...] = ({ARP_SHA: gateway}, {ARP_SPA: STANDBY_SENDERS})
    for sender in rewritten:
        yield flow(QOS_TO, FROM_GATEWAY, {**request, **sender}, goto=NEXT, cookie=cookie(owner))


def _port_flows(port: SwitchPort, limits: PortLimits, counted: bool) -> Iterator[Flow]:
    builder = _PortFlowBuilder(port, limits, counted)
    yield from builder.outbound_flows()
    yield from storm_control.port_flows(port.ofport, limits)
    yield from builder.inbound_flows()


APP = Qos()
