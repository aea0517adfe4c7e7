"""Make port forwarding work for fragmented UDP datagrams.

A flow cannot match a fragment's UDP port, so conntrack first reassembles the datagram.

The userspace datapath then fragments the datagram again. Only the first fragment matches the forwarding rule,
but conntrack takes the NAT action from the last fragment to arrive (lib/ipf.c, and miniflow_extract in
lib/flow.c). The flows therefore use two passes, so that the first fragment arrives last.

The pass number is stored in pkt_mark. A register would change the recirculation ID and break reassembly.
"""

from collections.abc import Iterator

from openflow_apps.nat.conntrack_actions import IPV4
from openflow_apps.nat.port_forwards import load_share, send_to_target
from vswitchctl.model.document.nat import FORWARD_RULE, SOURCE_RULE
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import SwitchNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import ct, ct_clear, load, translate_as_before
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import ROUTER, ZONE, Bits
from vswitchctl.pipeline.tables import NAT_FRAGMENTS, NAT_IN, NAT_IN_DONE

REASSEMBLE = 90
"""The priority of the flows that reassemble IP fragments in table nat_in.

The switch checks for floating IPs first, then for fragments, and then for existing connections.
"""

# The flow priorities in table nat_fragments.
# - `HOLD` is for later fragments in the first pass, which wait in conntrack for the first fragment.
# - `OTHER_PASS` is for dropping the fragments that belong to the other pass.
# - `FORWARD` is for datagrams that match a port forward.
# - `KNOWN` is for the remaining datagrams, which only an existing connection can translate.
HOLD = 120
OTHER_PASS = 110
FORWARD = 100
KNOWN = 50


# The ip_frag values and masks for any fragment and for non-first fragments. See ovs-fields(7).
ANY_FRAGMENT = (1, 1)
LATER_FRAGMENT = (3, 3)


_FIRST_PASS = Bits(f.PKT_MARK, 0, 1, "pkt_mark")
_IN_FIRST_PASS = (1, 1)  # These two are values and masks for pkt_mark.
_IN_SECOND_PASS = (0, 1)
_ORIGINAL_DIRECTION = (0x20, 0x3C)  # This is the ct_state +trk-rel-rpl-inv.
_UDP: Match = {**IPV4, f.IP_PROTO: f.PROTO_UDP}


def fragment_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows for fragments that are sent to an address with a UDP port forward."""
    forwards = [forward for forward in router.forwards if forward.protocol == f.PROTO_UDP]
    if not forwards:
        return
    uncounted_cookie = cookie(router.owner)  # It names no NAT rule, so no rule counts these packets.
    udp: Match = {ROUTER: router.router, **_UDP}
    reassemble = ct(ZONE, table=NAT_FRAGMENTS)
    passes = [load(_FIRST_PASS, 1), reassemble, load(_FIRST_PASS, 0), reassemble]
    for address in sorted({forward.address for forward in forwards}):
        match: Match = {**udp, f.IPV4_DST: address, f.IP_FRAG: ANY_FRAGMENT}
        yield flow(
            NAT_IN, REASSEMBLE, match, [ct_clear(), load(ZONE, router.zone), *passes], cookie=uncounted_cookie
        )

    look_up = [ct_clear(), ct(ZONE, table=NAT_IN_DONE, translate=translate_as_before())]
    later: Match = {**udp, f.IP_FRAG: LATER_FRAGMENT}
    hold = [load(_FIRST_PASS, 0), *look_up]
    # The first pass sends the later fragments to conntrack, and drops the first fragment.
    yield flow(NAT_FRAGMENTS, HOLD, {**later, f.PKT_MARK: _IN_FIRST_PASS}, hold, cookie=uncounted_cookie)
    yield flow(NAT_FRAGMENTS, OTHER_PASS, {**udp, f.PKT_MARK: _IN_FIRST_PASS}, cookie=uncounted_cookie)
    # The second pass drops the later fragments, so only the first fragment reaches the remaining flows.
    yield flow(NAT_FRAGMENTS, OTHER_PASS, {**later, f.PKT_MARK: _IN_SECOND_PASS}, cookie=uncounted_cookie)
    yield flow(NAT_FRAGMENTS, KNOWN, udp, look_up, cookie=cookie(router.owner, SOURCE_RULE))

    # Exclude replies and related packets from port forwarding.
    # Conntrack reports the request's UDP ports even for a reply, so matching ports is not enough.
    original: Match = {**udp, f.CT_STATE: _ORIGINAL_DIRECTION, f.CT_NW_PROTO: f.PROTO_UDP}
    for forward in forwards:
        rule_cookie = cookie(router.owner, FORWARD_RULE + forward.number)
        actions = [*load_share(forward, f.CT_TP_SRC), ct_clear(), send_to_target(forward)]
        for ports in forward.ports:
            match = {**original, f.IPV4_DST: forward.address, f.CT_TP_DST: ports}
            yield flow(NAT_FRAGMENTS, FORWARD, match, actions, cookie=rule_cookie)
