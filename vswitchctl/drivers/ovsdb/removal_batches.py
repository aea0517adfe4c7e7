"""Divide a large removal into transactions between which the userspace datapath can forward.

ovs-vswitchd closes the devices of a transaction in the thread that also forwards. Each close(2) sleeps for
about 16 ms, because the kernel awaits an RCU grace period (packet_release in net/packet/af_packet.c).
"""

from collections.abc import Sequence
from typing import Final

from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.resources import ObservedOvs

MAX_SLEEPS: Final = 6
SLEEPS_OF_BRIDGE: Final = 2
"""Deleting the TAP device of a bridge takes about twice as long as closing a port."""


def divide_removals(changes: Sequence[Change], observed: ObservedOvs) -> list[list[Change]]:
    """Return the changes in batches, if all of them are removals and some port or bridge remains."""
    if len(changes) >= len(observed.names) or any(change.action is not Action.REMOVE for change in changes):
        return [list(changes)]
    batches: list[list[Change]] = [[]]
    sleeps = 0
    for change in changes:
        if sleeps >= MAX_SLEEPS:
            batches.append([])
            sleeps = 0
        batches[-1].append(change)
        is_port = change.kind is Kind.PORT
        bridge = observed.owned.bridges.get(change.key.bridge if is_port else change.key)
        if bridge is not None and bridge.datapath_type == "netdev":
            sleeps += len(change.observed.devices(change.key.name)) if is_port else SLEEPS_OF_BRIDGE
    return batches
