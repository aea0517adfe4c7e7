"""Make FTP and TFTP work through NAT with conntrack helpers (ALGs).

A helper reads a control connection, and expects a data connection between the same two endpoints.

A helper must be attached only to new connections. Linux does not enforce this rule (__ovs_ct_lookup in
net/openvswitch/conntrack.c). For example, it would attach the FTP helper to the existing connection of an
outside client with source port 21. The flows therefore first look up each packet to a control port in
conntrack. They attach the helper only if the packet has no translation yet.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from openflow_apps.nat.conntrack_actions import IPV4, PORT_FIELDS, translate
from vswitchctl.model.document.nat import HELPER_MARK_BIT, Helper
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.conntrack import IP_PROTOCOL_NUMBERS
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, load, translate_as_before
from vswitchctl.pipeline.encode import Match, Template, flow
from vswitchctl.pipeline.registers import NAT_IN_REPEATED, NAT_OUT_REPEATED, ZONE, Bits
from vswitchctl.pipeline.tables import NAT_IN, NAT_IN_DONE, NAT_OUT, NAT_OUT_DONE, Table

RELATED, OPENING_OFFSET = 190, 80
"""The priorities of the FTP and TFTP flows in tables nat_in_done and nat_out_done.

`RELATED` is for data connections and ICMP errors. A new control connection uses its NAT rule's priority plus
`OPENING_OFFSET`. Both override the flows that drop untranslated packets.
"""

NEW_UNTRANSLATED, RELATED_UNTRANSLATED = (0x01, 0xD1), (0x04, 0xD4)
"""The ct_state matches for new and for related packets that are valid but not translated.

In the notation of ovs-fields(7), the matches are +new-inv-snat-dnat and +rel-inv-snat-dnat.
"""

_HAS_HELPER = Bits(f.CT_MARK, HELPER_MARK_BIT, 1, "ct_mark")


class Direction(NamedTuple):
    """The two OpenFlow tables that a packet passes before and after inbound or outbound NAT.

    `repeated` is a register bit that records a second pass through conntrack. It prevents an endless loop if
    the connection cannot be committed.
    """

    table: Table
    done: Table
    repeated: Bits


OUTBOUND = Direction(NAT_OUT, NAT_OUT_DONE, NAT_OUT_REPEATED)
INBOUND = Direction(NAT_IN, NAT_IN_DONE, NAT_IN_REPEATED)


def helper_templates(
    direction: Direction, priority: int, match: Match, translation: Action, helpers: Iterable[Helper]
) -> Iterator[Template]:
    """Yield the flow templates that attach the FTP and TFTP helpers to the connections of one NAT rule."""
    look_up = translate(translate_as_before(), direction.done, commit=False)
    for helper in helpers:
        protocol = IP_PROTOCOL_NUMBERS[helper.protocol]
        control: Match = {**match, f.IP_PROTO: protocol, PORT_FIELDS[protocol][1]: helper.port}
        yield Template(direction.table, priority + 1, control, look_up)
        commit = ct(
            ZONE,
            table=direction.done,
            commit=True,
            execute=[load(_HAS_HELPER, 1)],
            helper=helper.port,
            translate=translation,
        )
        opening: Match = {**control, f.CT_STATE: NEW_UNTRANSLATED, direction.repeated: 0}
        actions = [ct_clear(), load(direction.repeated, 1), commit]
        yield Template(direction.done, priority + OPENING_OFFSET, opening, actions)


def related_flows(mark: int) -> Iterator[Flow]:
    """Yield the flows that apply NAT to related packets, such as the first of an FTP data connection.

    Conntrack translates these packets only when they are committed. On the kernel datapath, the same applies
    to ICMP errors from the client's side (ovs_ct_nat in net/openvswitch/conntrack.c of Linux).
    """
    for _, done, repeated in (OUTBOUND, INBOUND):
        commit = ct(ZONE, table=done, commit=True, translate=translate_as_before())
        match: Match = {**IPV4, f.CT_STATE: RELATED_UNTRANSLATED, repeated: 0}
        yield flow(done, RELATED, match, [ct_clear(), load(repeated, 1), commit], cookie=mark)
