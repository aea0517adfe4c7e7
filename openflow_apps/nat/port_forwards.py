"""The flows that translate the connections of a port forward, and distribute them among its targets.

The clients of a port forward with several targets are divided into shares, and each share has one target.
A client's share is a hash of its address, combined with some bits of its source port by exclusive or (see
`vswitchctl/pipeline/client_shares.py`).

`load_share` stores the hash and the port bits in the register `scratch`. In table nat_target,
`combining_flows` computes the exclusive or, and `_target_flows` then selects the target.

A port forward has at least 16 shares. The bits of `scratch` hold these numbers:

- Bits 0 to 15: The position of the port forward in its router.
- Bits 16 to 31: The share, which begins as a hash of the source address (`multipath`).
- Bits 32 to 47: As many bits of the source port as the share has, starting at bit 1. With `affinity: client`,
  they are 0.

OpenFlow has no exclusive or. For each bit of the port that is set, a flow therefore clears it, inverts the
same bit of the share, and resubmits the packet.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import cycle

from openflow_apps.nat.conntrack_actions import IPV4, PORT_FIELDS
from openflow_apps.nat.ftp_helpers import INBOUND, available_helpers, commit_with_helper, helper_templates
from vswitchctl.model.document.nat import FORWARD_RULE, Helper
from vswitchctl.model.flow import Flow
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.switch import ForwardNat, SwitchNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, hash_source_address, load, move, nat, resubmit
from vswitchctl.pipeline.client_shares import FIRST_PORT_BIT, count_shares
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import ROUTER, SCRATCH, ZONE, Bits
from vswitchctl.pipeline.tables import NAT_IN, NAT_IN_DONE, NAT_TARGET

FORWARD = 100
"""The priority of a port forward's flows in the tables nat_in and nat_target."""

# The other flow priorities in table nat_target. Each bit of a share adds its position to `COMBINE`.
WITH_HELPER = 101
COMBINE = 110


_NUMBER = Bits(f.METADATA, 0, 16, SCRATCH.name)
"""The position of the port forward in its router."""
_SHARE = Bits(f.METADATA, 16, 16, SCRATCH.name)
_PORT_BITS = Bits(f.METADATA, 32, 16, SCRATCH.name)
"""The bits of the client's port that are not yet combined with `_SHARE`."""


def share_targets(forward: ForwardNat) -> Iterator[tuple[int, int]]:
    """Yield the address and the port of the target of each share.

    The working targets keep their shares, and divide the shares of the failed targets among them. If all
    targets have failed, the health check itself may be wrong, so all targets stay in use.
    """
    count = len(forward.targets)
    # Start with the last target, because the first targets get the remainder of the division.
    substitutes = cycle(target for target in reversed(forward.targets) if target not in forward.failed)
    for share in range(count_shares(count)):
        target = forward.targets[share % count]
        if target in forward.failed:
            yield next(substitutes, target)  # There is no substitute if all targets have failed.
        else:
            yield target


def _count_share_bits(forward: ForwardNat) -> int:
    return count_shares(len(forward.targets)).bit_length() - 1


def load_share(forward: ForwardNat, source_port: f.Field) -> list[Action]:
    """Return the actions that prepare a packet for table nat_target. A single target needs none."""
    width = _count_share_bits(forward)
    if not width:
        return []
    actions = [load(SCRATCH, forward.number), hash_source_address(1 << width, _SHARE)]
    if not forward.by_address:
        actions.append(move(Bits(source_port, FIRST_PORT_BIT, width, source_port.name), _PORT_BITS))
    return actions


def send_to_target(forward: ForwardNat, helper: Helper | None = None) -> Action:
    """Return the action that translates a packet after `load_share`, in the zone of the register `zone`."""
    return resubmit(NAT_TARGET) if _count_share_bits(forward) else _commit(forward.targets[0], helper)


def _commit(target: tuple[int, int], helper: Helper | None = None) -> Action:
    address, port = target
    translation = nat("dst", 4, address, port or None)
    if helper is None:
        return ct(ZONE, table=NAT_IN_DONE, commit=True, translate=translation)
    return commit_with_helper(INBOUND, translation, helper)


def _keeps_port(target: tuple[int, int], helper: Helper) -> bool:
    """Check that NAT does not change the server's port, which a helper requires.

    The userspace datapath recognises FTP and TFTP by port number (get_alg_ctl_type in lib/conntrack.c).
    """
    _, port = target
    return port in (0, helper.port)  # Port 0 means that the target keeps the outside port.


def _needs_helper(forward: ForwardNat, helper: Helper) -> bool:
    """Check whether a port forward carries the helper's control connections to at least one target."""
    if PROTOCOL_NUMBERS[helper.protocol] != forward.protocol:
        return False
    if not any((helper.port & mask) == value for value, mask in forward.ports):
        return False
    return any(_keeps_port(target, helper) for target in forward.targets)


def port_forward_flows(router: SwitchNat, forward: ForwardNat) -> Iterator[Flow]:
    """Yield the flows of a port forward. Fragments need the additional flows of `fragments.py`."""
    mark = cookie(router.owner, FORWARD_RULE + forward.number)
    source, destination = PORT_FIELDS[forward.protocol]
    match: Match = {ROUTER: router.router, **IPV4, f.IP_PROTO: forward.protocol, f.IPV4_DST: forward.address}
    share_actions = load_share(forward, source)
    actions = [*share_actions, ct_clear(), load(ZONE, router.zone), send_to_target(forward)]
    for ports in forward.ports:
        yield flow(NAT_IN, FORWARD, {**match, destination: ports}, actions, cookie=mark)
    helpers = [helper for helper in available_helpers(router) if _needs_helper(forward, helper)]
    for helper in helpers:
        commit = [*share_actions, send_to_target(forward, helper)]
        look_up_connection, commit_if_new = helper_templates(INBOUND, FORWARD, match, helper, commit)
        yield look_up_connection(mark, zone=router.zone)
        yield commit_if_new(mark)
    if share_actions:
        yield from _target_flows(router, forward, helpers, mark)


def _target_flows(
    router: SwitchNat, forward: ForwardNat, helpers: Sequence[Helper], mark: int
) -> Iterator[Flow]:
    # Clear scratch before conntrack, because each of its values would need its own recirculation ID.
    clear = load(SCRATCH, 0)
    for share, target in enumerate(share_targets(forward)):
        match: Match = {ROUTER: router.router, **IPV4, _NUMBER: forward.number, _SHARE: share}
        yield flow(NAT_TARGET, FORWARD, match, [clear, _commit(target)], cookie=mark)
        for helper in helpers:
            if _keeps_port(target, helper):
                # The flows of `helper_templates` set the bit `repeated` for a new control connection.
                opening: Match = {**match, f.IP_PROTO: forward.protocol, INBOUND.repeated: 1}
                yield flow(NAT_TARGET, WITH_HELPER, opening, [clear, _commit(target, helper)], cookie=mark)


def combining_flows(routers: Iterable[SwitchNat], mark: int) -> Iterator[Flow]:
    """Yield the flows that invert a bit of the share for each bit that is set in the client's port.

    Each flow clears one port bit, inverts the matching bit of the share, and resubmits the packet to the same
    table. When no port bit is left, the flows of `_target_flows` match.

    OpenFlow has no exclusive or. A hash of the address and the port together would need no such flows, but
    the datapath would then need a flow for every connection.
    """
    widths = (_count_share_bits(forward) for router in routers for forward in router.forwards)
    for position in range(max(widths, default=0)):
        port_bit = Bits(_PORT_BITS.field, _PORT_BITS.offset + position, 1, _PORT_BITS.name)
        share_bit = Bits(_SHARE.field, _SHARE.offset + position, 1, _SHARE.name)
        for value in (0, 1):
            actions = [load(port_bit, 0), load(share_bit, 1 - value), resubmit(NAT_TARGET)]
            yield flow(NAT_TARGET, COMBINE + position, {port_bit: 1, share_bit: value}, actions, cookie=mark)
