"""Restart this host's database server after an update of its program, without losing the quorum.

An automatic update may reach all members at the same time. The members therefore take turns by the clock, and
each member also checks that the others can keep the quorum without it.
"""

import logging
import time
from typing import Final

from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.model.views.database import ClusterView
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

TURN_SECONDS: Final = 10
"""The length of each member's turn. The value is not scaled, because all members must use the same one."""

START_SECONDS: Final = 3
"""A restart begins only in the first seconds of a turn, so that it ends before the next turn."""

POLL_INTERVAL: Final = 2.0
"""A member polls for its turn. If it slept until then, a slow status query would make it late every time."""


def can_spare_this_member(view: ClusterView) -> bool:
    """Check whether the other members keep the quorum. A single server never has to wait."""
    others = sum(member.reachable and not member.here for member in view.members)
    return view.writable and (len(view.members) <= 1 or 2 * others > len(view.members))


def seconds_until_turn(view: ClusterView, now: float) -> float:
    """Return the time until this member may restart, or 0 if it may restart now."""
    if len(view.members) <= 1:
        return 0
    rank = next((rank for rank, member in enumerate(view.members) if member.here), 0)
    period = len(view.members) * TURN_SECONDS
    since_turn = (now - rank * TURN_SECONDS) % period
    return 0 if since_turn < START_SECONDS else period - since_turn


def restart_if_updated(settings: Settings, view: ClusterView) -> float | None:
    """Restart the server if that is necessary and safe. Raises UserError and Unreachable.

    Return the seconds until the next attempt if the server has to wait for its turn.
    """
    server = IntentServer(settings)
    if not view.replaced_file or view.damage or not can_spare_this_member(view):
        return None
    wait = seconds_until_turn(view, time.time())
    if wait:
        return min(wait, POLL_INTERVAL)
    with lock_directory(settings.run_dir):
        if server.find_replaced_file() and server.daemon.is_program_usable():
            LOG.info("restarting the database server, because an update has replaced %s", view.replaced_file)
            server.restart()
    return None
