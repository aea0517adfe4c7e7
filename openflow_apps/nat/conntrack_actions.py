"""The conntrack actions and the matches that all NAT flows share."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.switch import ForwardNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, load, nat
from vswitchctl.pipeline.encode import Match, Var
from vswitchctl.pipeline.registers import ZONE
from vswitchctl.pipeline.tables import Table

CLIENT_BITS = 4
"""The minimum number of source port bits that select a backend server for load balancing.

The lowest bit of the port is not used, because Linux clients prefer even source ports (__inet_hash_connect in
net/ipv4/inet_hashtables.c).
"""

IPV4: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
PORT_FIELDS = {
    f.PROTO_TCP: (f.TCP_SRC, f.TCP_DST),
    f.PROTO_UDP: (f.UDP_SRC, f.UDP_DST),
    f.PROTO_SCTP: (f.SCTP_SRC, f.SCTP_DST),
}


def translate(translation: Action, after: Table, *, commit: bool = True) -> list[Action]:
    """Return the actions that apply NAT to a packet in its router's conntrack zone.

    The actions first clear the conntrack state, so that an "invalid" flag from the earlier ACL check does not
    affect NAT. `after` is the next OpenFlow table.
    """
    return [ct_clear(), load(ZONE, Var("zone")), ct(ZONE, table=after, commit=commit, translate=translation)]


def client_shares(forward: ForwardNat, source_port: f.Field) -> Iterator[tuple[Match, Action, int]]:
    """Distribute clients across the backend servers of a port forwarding rule.

    The client's source port selects the server. Yield tuples of (source port match, DNAT action, server
    port). A server port of 0 means that the destination port is not translated.
    """
    count = len(forward.targets)
    shares = 1 << max(CLIENT_BITS, (count - 1).bit_length()) if count > 1 else 1
    for share in range(shares):
        address, port = forward.targets[share % count]
        match: Match = {source_port: (share << 1, shares - 1 << 1)} if shares > 1 else {}
        yield match, nat("dst", 4, address, port or None), port
