"""The conntrack actions and the matches that all NAT flows share."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import cycle

from vswitchctl.model.switch import ForwardNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, load, nat
from vswitchctl.pipeline.encode import Match, Var
from vswitchctl.pipeline.registers import ZONE
from vswitchctl.pipeline.tables import Table

CLIENT_BITS = 4
"""Load balancing uses at least this many bits of the client's port to choose a server.

The lowest bit is skipped, because Linux prefers even source ports (__inet_hash_connect in
net/ipv4/inet_hashtables.c).
"""

IPV4: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
PORT_FIELDS = {
    f.PROTO_TCP: (f.TCP_SRC, f.TCP_DST),
    f.PROTO_UDP: (f.UDP_SRC, f.UDP_DST),
    f.PROTO_SCTP: (f.SCTP_SRC, f.SCTP_DST),
}


def translate(translation: Action, after: Table, *, commit: bool = True) -> list[Action]:
    """Return the actions that apply NAT to a packet and then continue in table `after`.

    The conntrack state is cleared first, because the ACL check may have left it "invalid".
    """
    return [ct_clear(), load(ZONE, Var("zone")), ct(ZONE, table=after, commit=commit, translate=translation)]


def client_shares(forward: ForwardNat, source_port: f.Field) -> Iterator[tuple[Match, Action, int]]:
    """Distribute clients across the servers of a port forwarding rule, by source port.

    Yield (match, DNAT action, server port). The server port is 0 if NAT keeps the original port.

    The working servers keep their clients, and share the clients of the failed servers. If all servers have
    failed, the health check itself may be wrong, so all servers stay in use.
    """
    count = len(forward.targets)
    shares = 1 << max(CLIENT_BITS, (count - 1).bit_length()) if count > 1 else 1
    # Start with the last server, because the first servers get the remainder of the division.
    substitutes = cycle(target for target in reversed(forward.targets) if target not in forward.failed)
    for share in range(shares):
        target = forward.targets[share % count]
        address, port = next(substitutes, target) if target in forward.failed else target
        match: Match = {source_port: (share << 1, shares - 1 << 1)} if shares > 1 else {}
        yield match, nat("dst", 4, address, port or None), port
