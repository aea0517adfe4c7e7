"""Match a gateway's ICMP echo replies (ping) against the ACLs of their receiver, without conntrack.

The switch turns the request into the reply, and no Linux kernel can change ICMP fields: ovs-vswitchd does it,
and executes the actions that follow one by one, each on its own packet (dpif_execute_with_help in
lib/dpif.c). The result of `ct` would be lost on the way to the next table. So the request notes in a register
whether conntrack knows the connection.
"""

from __future__ import annotations

from collections.abc import Iterator

from openflow_apps.acl.rules import ENDED, FAMILIES, ICMP_TYPES, INVALID, KNOWN, REPLY
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct_clear, load, move
from vswitchctl.pipeline.encode import Match, Template, flow
from vswitchctl.pipeline.registers import ACL_SET, REMEMBERED, Bits
from vswitchctl.pipeline.tables import ACL_TO, NEXT

UNTRACKED = (0, 0x20)
"""ct_state -trk, ovs-fields(7)."""

_NOW, _BEFORE = (Bits(REMEMBERED.field, REMEMBERED.offset + bit, 1, REMEMBERED.name) for bit in (0, 1))

_REPLIES: tuple[Match, ...] = tuple(
    {
        f.ETH_TYPE: FAMILIES[version],
        f.IP_PROTO: protocol,
        ICMP_TYPES[protocol]: kind,
        f.CT_STATE: UNTRACKED,
    }
    for version, protocol, kind in ((4, f.PROTO_ICMP, 0), (6, f.PROTO_ICMPV6, 129))
)
"""Echo replies that did not pass conntrack; those of endpoints have."""

# Stateless rules come before these, stateful ones after them.
_JUDGED = [
    template
    for reply in _REPLIES
    for template in (
        Template(ACL_TO, ENDED, {**reply, REMEMBERED: 0}),
        Template(ACL_TO, REPLY, reply, goto=NEXT),
    )
]


def remembering() -> Action:
    """Note that the packet's connection is committed in the sender's zone from here on."""
    return load(_NOW, 1)


def forgetting() -> list[Action]:
    """Clear the connection state of a request, and note whether its connection was known before."""
    return [move(KNOWN, _BEFORE), ct_clear()]


def judged(mark: int) -> Iterator[Flow]:
    """Flows that allow a reply in a known connection, as any other, and drop one without."""
    return (template(mark) for template in _JUDGED)


def open_to_all(number: int, mark: int) -> Flow:
    """Allow all such replies for a set of ACLs without inbound rules."""
    match: Match = {ACL_SET: number, f.CT_STATE: UNTRACKED}
    return flow(ACL_TO, INVALID + 1, match, goto=NEXT, cookie=mark)
