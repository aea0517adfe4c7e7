"""Apply an endpoint's ACLs to the ping replies from its gateway.

The ACLs allow a reply if conntrack accepted the request. A register records that result.

The reply itself cannot use conntrack. Linux cannot rewrite ICMP fields, so ovs-vswitchd builds the reply and
loses the conntrack state (dpif_execute_with_help in lib/dpif.c).
"""

from collections.abc import Iterator

from openflow_apps.acl.rules import COMMITTED_MARK, ENDED, FAMILIES, ICMP_TYPES, INVALID, REPLY
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct_clear, load, move
from vswitchctl.pipeline.encode import Match, Template, flow
from vswitchctl.pipeline.registers import ACL_SET, REMEMBERED, Bits
from vswitchctl.pipeline.tables import ACL_TO, NEXT

UNTRACKED = (0, 0x20)
"""The ct_state value and mask for packets that have not passed conntrack (-trk in ovs-fields(7))."""

# The two bits of `REMEMBERED` say whether this ping request or an earlier packet committed the connection.
_COMMITTED_NOW = Bits(REMEMBERED.field, REMEMBERED.offset, 1, REMEMBERED.name)
_COMMITTED_BEFORE = Bits(REMEMBERED.field, REMEMBERED.offset + 1, 1, REMEMBERED.name)

# The ICMP types of an echo reply (RFC 792 and RFC 4443 section 4.2).
_ECHO_REPLY = 0
_ECHO_REPLY_V6 = 129

ECHO_REPLIES: tuple[Match, ...] = tuple(
    {
        f.ETH_TYPE: FAMILIES[version],
        f.IP_PROTO: protocol,
        ICMP_TYPES[protocol]: icmp_type,
        f.CT_STATE: UNTRACKED,
    }
    for version, protocol, icmp_type in ((4, f.PROTO_ICMP, _ECHO_REPLY), (6, f.PROTO_ICMPV6, _ECHO_REPLY_V6))
)
"""The OpenFlow matches for a gateway's ping replies, which do not pass through conntrack."""


def _echo_reply_templates() -> Iterator[Template]:
    """Yield the templates for ping replies, which rank below stateless and above stateful ACL rules."""
    for reply in ECHO_REPLIES:
        yield Template(ACL_TO, ENDED, {**reply, REMEMBERED: 0})
        yield Template(ACL_TO, REPLY, reply, goto=NEXT)


_ECHO_REPLY_TEMPLATES = list(_echo_reply_templates())


def record_commit_action() -> Action:
    """Return the action that notes in a register that the packet was committed to conntrack.

    The ACL flows read the register to decide whether to allow a gateway's ping reply.
    """
    return load(_COMMITTED_NOW, 1)


def clear_connection_state() -> list[Action]:
    """Return the actions that clear the conntrack state of a ping request.

    The actions first save the connection's "committed" bit in a register, because the ACL check of the reply
    needs that bit.
    """
    return [move(COMMITTED_MARK, _COMMITTED_BEFORE), ct_clear()]


def echo_reply_flows(flow_cookie: int) -> Iterator[Flow]:
    """Yield the flows that allow a gateway's ping reply only if conntrack has recorded the request."""
    return (template(flow_cookie) for template in _ECHO_REPLY_TEMPLATES)


def allow_echo_replies(set_number: int, flow_cookie: int) -> Flow:
    """Return the flow that allows a gateway's ping replies if a port has no inbound ACL rules."""
    match: Match = {ACL_SET: set_number, f.CT_STATE: UNTRACKED}
    return flow(ACL_TO, INVALID + 1, match, goto=NEXT, cookie=flow_cookie)
