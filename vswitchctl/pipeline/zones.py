"""Find out from a switch's flows which interface or router uses each conntrack zone."""

from collections.abc import Collection

from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue, cookie, table_id
from vswitchctl.pipeline.actions import encoded, load
from vswitchctl.pipeline.cookies import BLOCKED_RULE, without_rule
from vswitchctl.pipeline.registers import ZONE
from vswitchctl.pipeline.tables import CT_FROM, CT_TO, NAT_IN, NAT_OUT

ZoneUse = tuple[int, int]
"""A pair of a conntrack zone number and the cookie of the interface or router that owns the zone."""

_TABLES = frozenset({CT_FROM.id, CT_TO.id, NAT_IN.id, NAT_OUT.id})

_LOAD_ZONE_PREFIX = encoded(load(ZONE, 0))[:-8]
"""The first bytes of an encoded `load` action that sets the conntrack zone register.

The next 8 bytes are the zone number. See NXAST_REG_LOAD in ovs-actions(7).
"""

_INSTRUCTIONS_OFFSET = 14
"""The byte offset at which the OpenFlow instructions start in a `FlowValue`. See `model.flow`."""


def select_zone_flows(flows: FlowTable) -> FlowTable:
    """Return only the flows in the OpenFlow tables that assign conntrack zones to packets."""
    return {key: flows[key] for key in flows if key[0] in _TABLES}


def zone_use(key: FlowKey, value: FlowValue) -> ZoneUse | None:
    """Return (zone, cookie) if a flow assigns a conntrack zone to packets, and None otherwise.

    The cookie identifies the interface or router that uses the zone.
    """
    if table_id(key) not in _TABLES:
        return None
    offset = value.find(_LOAD_ZONE_PREFIX, _INSTRUCTIONS_OFFSET)
    if offset < 0:
        return None
    start = offset + len(_LOAD_ZONE_PREFIX)
    return int.from_bytes(value[start : start + 8], "big"), without_rule(cookie(value))


def zone_uses(flows: FlowTable) -> set[ZoneUse]:
    """Return each conntrack zone that the flows use, with the cookie of its interface or router."""
    uses = (zone_use(key, value) for key, value in select_zone_flows(flows).items())
    return {use for use in uses if use is not None}


def block_zones(flows: FlowTable, uses: Collection[ZoneUse]) -> FlowTable:
    """Return a copy of `flows` in which these uses of conntrack zones are replaced with drops.

    A replaced flow gets a marked cookie, so that a trace does not blame an ACL or a NAT rule for the drop.
    """
    blocked = {}
    for key, value in select_zone_flows(flows).items():
        use = zone_use(key, value)
        if use is not None and use in uses:
            _, owner_cookie = use
            marked_cookie = (owner_cookie | BLOCKED_RULE).to_bytes(8, "big")
            timeouts_and_flags = value[len(marked_cookie) : _INSTRUCTIONS_OFFSET]
            # A flow without instructions drops its packets.
            blocked[key] = marked_cookie + timeouts_and_flags
    return {**flows, **blocked}
