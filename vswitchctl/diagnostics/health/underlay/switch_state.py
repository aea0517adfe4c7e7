"""Read what the database of a switch reports about its ports."""

from __future__ import annotations

from contextlib import suppress

from vswitchctl.errors import Unreachable
from vswitchctl.model.document.placement import is_switch, remote_switches
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.reconcile.handle import LoopHandle


def read_switch(loop: LoopHandle, stored: Stored, place: str) -> ObservedOvs | None:
    """Return the state of this host's switch or of a remote switch, or None if it is not available.

    The observer of the kind 'switch' and the sync status report a database that does not reply.
    """
    if is_switch(place):
        switch = remote_switches(stored.topology)[place]
        remote_loop = loop.at(next(iter(switch.sessions)))
        if remote_loop is loop or not switch.ovsdb:
            return None
        loop = remote_loop
    with suppress(Unreachable):
        return loop.ovs.read() if loop.ovs.connected else None
    return None
