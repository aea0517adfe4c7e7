"""QoS by OpenFlow meters: rate limits and packet rates; DSCP marking, queue selection.

Packets of an interface with a guaranteed rate get their queue here, on the ingress bridge; which ports have
such a queue is in Open vSwitch's database (`vswitchctl/features/qos/compile_queues.py`).

Tables qos_from and qos_from_packets for what a port sends, qos_to and qos_to_packets for what it receives;
`storm_control.py` has those in between. Each limit is a meter of the bridge: a packet over it is dropped. A
flow has one meter, so a second limit of a direction takes a second table. A port without limits costs no
flow, and a bridge two.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

from openflow_apps.qos import packet_in_shares, storm_control
from vswitchctl.model.flow import Flow
from vswitchctl.model.meter import Meter, meter_id
from vswitchctl.model.switch import Limit, PortLimits, Switch, SwitchPort
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.actions import Action, set_field, set_queue
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.fields import (
    ETH_TYPE,
    ETH_TYPE_IPV4,
    ETH_TYPE_IPV6,
    IN_PORT,
    IP_DSCP,
)
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import (
    NEXT,
    PUNT,
    QOS_FROM,
    QOS_FROM_PACKETS,
    QOS_TO,
    QOS_TO_PACKETS,
    STORM,
    UNKNOWN_STORM,
    Table,
)

BACK, MARKED, LIMITED, DEFAULT = 110, 110, 100, 0
"""Priorities: copies back to the ingress port, packets marked with a DSCP, limited ones, everything else."""

RATE_FROM, PACKETS_FROM, RATE_TO, PACKETS_TO = range(4)
"""Slots of a port's meters, before those of storm control. A slot is part of the meter's id: it stays."""

_FROM_DEFAULT = Template(QOS_FROM, DEFAULT, {}, goto=NEXT)
_TO_DEFAULT = Template(QOS_TO, DEFAULT, {}, goto=NEXT)
# A flood has a copy for its ingress port, which is never sent, so the meter must not count it.
_TO_BACK = Template(QOS_TO, BACK, {IN_PORT: Var("port"), OUT_PORT: Var("port")})


@cache
def _step(table: Table, goto: Table, metered: bool, queued: bool = False) -> Template:
    """Template for every packet of a port."""
    match: Match = {(IN_PORT if table in (QOS_FROM, QOS_FROM_PACKETS) else OUT_PORT): Var("port")}
    return Template(table, LIMITED, match, _queue(queued), goto, meter=Var("meter") if metered else None)


@cache
def _mark(ethertype: int, goto: Table, metered: bool, queued: bool) -> Template:
    match: Match = {IN_PORT: Var("port"), ETH_TYPE: ethertype}
    mark = [set_field(IP_DSCP, Var("dscp")), *_queue(queued)]
    return Template(QOS_FROM, MARKED, match, mark, goto, meter=Var("meter") if metered else None)


def _queue(queued: bool) -> list[Action]:
    return [set_queue(Var("queue"))] if queued else []


def _meters(limits: PortLimits) -> Iterator[Meter]:
    by_slot = (
        (RATE_FROM, limits.rate_from),
        (PACKETS_FROM, limits.packets_from),
        (RATE_TO, limits.rate_to),
        (PACKETS_TO, limits.packets_to),
    )
    for slot, limit in by_slot:
        if limit is not None:
            meter = meters.bits if slot in (RATE_FROM, RATE_TO) else meters.packets
            yield Meter(meter_id(limits.number, slot), meter(*limit), limits.owner)
    yield from storm_control.port_meters(limits)


class _Port:
    """The flows of one port with limits."""

    def __init__(self, port: SwitchPort, limits: PortLimits) -> None:
        self._port = port.ofport
        self._limits = limits
        self._cookie = cookie(limits.owner)

    def _metered(self, template: Template, slot: int | None, **values: int) -> Flow:
        if slot is not None:
            values["meter"] = meter_id(self._limits.number, slot)
        return template(self._cookie, port=self._port, **values)

    def sending(self) -> Iterator[Flow]:
        """Flows for what the port sends: bit rate, packet rate, storm limits."""
        limits = self._limits
        after = STORM if limits.limits_groups else NEXT
        first, second = _both(limits.rate_from, RATE_FROM, limits.packets_from, PACKETS_FROM)
        following = after if second is None else QOS_FROM_PACKETS
        metered, queued = first is not None, limits.queue > 0
        queue = {"queue": limits.queue} if queued else {}
        if metered or queued or limits.limits_groups:
            yield self._metered(_step(QOS_FROM, following, metered, queued), first, **queue)
        if limits.dscp is not None:
            for ethertype in (ETH_TYPE_IPV4, ETH_TYPE_IPV6):
                template = _mark(ethertype, following, metered, queued)
                yield self._metered(template, first, dscp=limits.dscp, **queue)
        if second is not None:
            yield self._metered(_step(QOS_FROM_PACKETS, after, True), second)

    def receiving(self) -> Iterator[Flow]:
        """Flows for what goes to the port."""
        limits = self._limits
        first, second = _both(limits.rate_to, RATE_TO, limits.packets_to, PACKETS_TO)
        if first is not None:
            yield _TO_BACK(self._cookie, port=self._port)
            yield self._metered(_step(QOS_TO, NEXT if second is None else QOS_TO_PACKETS, True), first)
        if second is not None:
            yield self._metered(_step(QOS_TO_PACKETS, NEXT, True), second)


def _both(
    rate: Limit | None, rate_slot: int, packets: Limit | None, packets_slot: int
) -> tuple[int | None, int | None]:
    """The slots of the first and of the second limit."""
    slots = [slot for limit, slot in ((rate, rate_slot), (packets, packets_slot)) if limit is not None]
    return (slots[0] if slots else None), (slots[1] if len(slots) > 1 else None)


@dataclass(frozen=True)
class Qos:
    """App: rate limits, storm control, DSCP marking, and the tenants' shares of packet-ins."""

    name: str = "qos"
    tables: tuple[Table, ...] = (
        *(QOS_FROM, QOS_FROM_PACKETS, STORM, UNKNOWN_STORM),
        *(QOS_TO, QOS_TO_PACKETS, PUNT),
    )
    reads: tuple[str, ...] = ("owner", "networks", "ports", "routers", "next_hops", "nats")

    def compile(self, switch: Switch) -> Iterator[Flow]:
        """Every flow of one bridge's limits."""
        mark = cookie(switch.owner)
        if switch.networks:
            yield _FROM_DEFAULT(mark)
            yield _TO_DEFAULT(mark)
        limited = [(port, port.limits) for port in switch.ports if port.limits is not None]
        yield from storm_control.default_flows(mark, [limits for _, limits in limited])
        for port, limits in limited:
            limited_port = _Port(port, limits)
            yield from limited_port.sending()
            yield from storm_control.port_flows(port.ofport, limits)
            yield from limited_port.receiving()
        yield from packet_in_shares.share_flows(switch)

    def meters(self, switch: Switch) -> Iterator[Meter]:
        """The meters of these flows."""
        for port in switch.ports:
            if port.limits is not None:
                yield from _meters(port.limits)
        yield from packet_in_shares.share_meters(switch)


APP = Qos()
