"""Storm control, which limits a port's broadcast, multicast and unknown unicast traffic.

Each limit is an OpenFlow meter that drops excess packets.

There is no default limit. Unknown unicast has a table of its own, because it can be recognised only after the
lookup of the destination MAC address.
"""

from collections.abc import Iterable, Iterator
from functools import cache

from vswitchctl.model.flow import Flow
from vswitchctl.model.meter import Meter, meter_id
from vswitchctl.model.switch import PortLimits
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.actions import load, resubmit, set_field
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.fields import BROADCAST_MAC, ETH_DST, GROUP_BIT, IN_PORT
from vswitchctl.pipeline.registers import MADE_BROADCAST, OUT_PORT
from vswitchctl.pipeline.tables import FLOOD, L2_LOOKUP, NEXT, STORM, UNKNOWN_STORM

# The flow priorities for rate-limited packets and for all other packets.
# A broadcast also matches the multicast flow, so the broadcast flow has the higher priority `LIMITED` + 1.
LIMITED = 100
DEFAULT = 0

LIMITED_LATE = 91
"""The priority in table l2_lookup, which is just above the flow for all other broadcasts."""


MAKE_BROADCAST = (set_field(ETH_DST, BROADCAST_MAC), load(MADE_BROADCAST, 1))
"""The actions that turn a unicast frame into a broadcast, which counts against its sender's limit."""

# The indexes of a port's storm control meters. Indexes 0 to 3 are used for rate limits.
# Do not change these values, because they are part of the OpenFlow meter IDs.
BROADCAST_SLOT = 4
MULTICAST_SLOT = 5
UNKNOWN_UNICAST_SLOT = 6


_STORM_DEFAULT = Template(STORM, DEFAULT, {}, goto=NEXT)
_MADE_BROADCAST: Match = {IN_PORT: Var("port"), MADE_BROADCAST: 1}
_LATE_BROADCAST = Template(L2_LOOKUP, LIMITED_LATE, _MADE_BROADCAST, goto=FLOOD, meter=Var("meter"))
_NO_OUTPUT_PORT: Match = {IN_PORT: Var("port"), OUT_PORT: 0}
_UNKNOWN = Template(UNKNOWN_STORM, LIMITED, _NO_OUTPUT_PORT, [resubmit(FLOOD)], meter=Var("meter"))
_UNKNOWN_STORM_DEFAULT = Template(UNKNOWN_STORM, DEFAULT, {}, goto=NEXT)


@cache
def _storm_template(broadcast: bool, metered: bool) -> Template:
    address = BROADCAST_MAC if broadcast else (GROUP_BIT, GROUP_BIT)
    match: Match = {IN_PORT: Var("port"), ETH_DST: address}
    meter = Var("meter") if metered else None
    priority = LIMITED + 1 if broadcast else LIMITED
    return Template(STORM, priority, match, goto=NEXT, meter=meter)


def default_flows(flow_cookie: int, ports: Iterable[PortLimits]) -> Iterator[Flow]:
    """Yield the default flows of the storm control tables, which forward packets without a rate limit."""
    limited = list(ports)
    if any(limits.limits_groups for limits in limited):
        yield _STORM_DEFAULT(flow_cookie)
    if any(limits.unknown_unicast is not None for limits in limited):
        yield _UNKNOWN_STORM_DEFAULT(flow_cookie)


def port_flows(port: int, limits: PortLimits) -> Iterator[Flow]:
    """Yield the storm control flows of one port."""
    flow_cookie = cookie(limits.owner)
    if limits.limits_groups:
        # Broadcasts need their own flow even without a limit, or they would count as multicast.
        metered = limits.broadcast is not None
        meter = {"meter": meter_id(limits.number, BROADCAST_SLOT)} if metered else {}
        yield _storm_template(broadcast=True, metered=metered)(flow_cookie, port=port, **meter)
        if metered:
            yield _LATE_BROADCAST(flow_cookie, port=port, **meter)
    if limits.multicast is not None:
        yield _storm_template(broadcast=False, metered=True)(
            flow_cookie, port=port, meter=meter_id(limits.number, MULTICAST_SLOT)
        )
    if limits.unknown_unicast is not None:
        yield _UNKNOWN(flow_cookie, port=port, meter=meter_id(limits.number, UNKNOWN_UNICAST_SLOT))


def group_meter(limits: PortLimits) -> int:
    """Return the meter for the multicast frames that the switch itself makes of a port's frames."""
    return meter_id(limits.number, BROADCAST_SLOT if limits.multicast is None else MULTICAST_SLOT)


def port_meters(limits: PortLimits) -> Iterator[Meter]:
    """Yield the storm control meters of one port."""
    by_slot = (
        (BROADCAST_SLOT, limits.broadcast),
        (MULTICAST_SLOT, limits.multicast),
        (UNKNOWN_UNICAST_SLOT, limits.unknown_unicast),
    )
    for slot, limit in by_slot:
        if limit is not None:
            yield Meter(meter_id(limits.number, slot), meters.packets(*limit), limits.owner)
