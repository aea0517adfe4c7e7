"""Make FTP and TFTP work through NAT with conntrack helpers (ALGs).

Only new connections get a helper. Otherwise, Linux would mistake replies to a client's port 21 for FTP
(__ovs_ct_lookup in net/openvswitch/conntrack.c).
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from openflow_apps.nat.conntrack_actions import IPV4, PORT_FIELDS, translate
from vswitchctl.model.document.nat import HELPER_MARK_BIT, HELPERS, Helper
from vswitchctl.model.flow import Flow
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.switch import SwitchNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, load, translate_as_before
from vswitchctl.pipeline.encode import Match, Template, flow
from vswitchctl.pipeline.registers import NAT_IN_REPEATED, NAT_OUT_REPEATED, ZONE, Bits
from vswitchctl.pipeline.tables import NAT_IN, NAT_IN_DONE, NAT_OUT, NAT_OUT_DONE, Table

# The priorities of the flows that make FTP and TFTP work through NAT.
# - `RELATED` is for data connections and ICMP errors.
# - `OPENING_OFFSET` is added to a NAT rule's priority for new control connections.
# These flows override the flows that drop untranslated packets.
RELATED = 190
OPENING_OFFSET = 80


# The ct_state matches for new and for related packets that NAT has not translated yet.
# Each match is a (value, mask) pair, and excludes invalid packets. See ovs-fields(7).
NEW_UNTRANSLATED = (0x01, 0xD1)
RELATED_UNTRANSLATED = (0x04, 0xD4)


_HAS_HELPER = Bits(f.CT_MARK, HELPER_MARK_BIT, 1, "ct_mark")


class Direction(NamedTuple):
    """The OpenFlow tables for either inbound or outbound NAT.

    - `table` sends a packet to conntrack for translation.
    - `done` receives the packet from conntrack.
    - `repeated` is a register bit that limits a packet to one retry, so that a failed commit cannot cause a
      loop.
    """

    table: Table
    done: Table
    repeated: Bits


OUTBOUND = Direction(NAT_OUT, NAT_OUT_DONE, NAT_OUT_REPEATED)
INBOUND = Direction(NAT_IN, NAT_IN_DONE, NAT_IN_REPEATED)


def available_helpers(router: SwitchNat) -> tuple[Helper, ...]:
    if not router.has_helpers:
        return ()
    return tuple(helper for helper in HELPERS if router.missing_modules.isdisjoint(helper.modules))


def commit_with_helper(direction: Direction, translation: Action, helper: Helper) -> Action:
    """Return the action that commits a new control connection with its translation and its helper."""
    return ct(
        ZONE,
        table=direction.done,
        commit=True,
        execute=[load(_HAS_HELPER, 1)],
        helper=helper.port,
        translate=translation,
    )


def helper_templates(
    direction: Direction, priority: int, match: Match, helper: Helper, commit: Sequence[Action]
) -> tuple[Template, Template]:
    """Return the templates that look up the control connections of one NAT rule, and `commit` new ones."""
    protocol = PROTOCOL_NUMBERS[helper.protocol]
    _, destination_port = PORT_FIELDS[protocol]
    control: Match = {**match, f.IP_PROTO: protocol, destination_port: helper.port}
    opening: Match = {**control, f.CT_STATE: NEW_UNTRANSLATED, direction.repeated: 0}
    look_up = translate(translate_as_before(), direction.done, commit=False)
    actions = [ct_clear(), load(direction.repeated, 1), *commit]
    return (
        Template(direction.table, priority + 1, control, look_up),
        Template(direction.done, priority + OPENING_OFFSET, opening, actions),
    )


def related_flows(mark: int) -> Iterator[Flow]:
    """Yield the flows that apply NAT to related traffic, such as FTP data or ICMP errors.

    The flows use ct(commit), because conntrack may otherwise skip the translation (ovs_ct_nat in
    net/openvswitch/conntrack.c).
    """
    for _, done, repeated in (OUTBOUND, INBOUND):
        commit = ct(ZONE, table=done, commit=True, translate=translate_as_before())
        match: Match = {**IPV4, f.CT_STATE: RELATED_UNTRANSLATED, repeated: 0}
        yield flow(done, RELATED, match, [ct_clear(), load(repeated, 1), commit], cookie=mark)
