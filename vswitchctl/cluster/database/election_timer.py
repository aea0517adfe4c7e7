"""Adapt the Raft election timer to the size of the database.

ovsdb-server has one thread, and sends no heartbeats while it processes a large transaction or encodes the
database for a client. A longer timer prevents needless elections, but delays the replacement of a dead
leader. `scripts/bench/run elections` measures the stalls.

A lost quorum is reported after twice the timer. The timer follows the size of the database. It starts at 1
second, and every 30 seconds the leader's daemon raises it to one second for about every 800 declared VMs, up
to 10 seconds. It never shrinks by itself, because a destroyed topology may come back.
"""

import logging
import math
import re
from typing import Final

from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import UserError

LOG = logging.getLogger(__name__)

CELLS_PER_SECOND: Final = 60_000
"""The timer gets one second for this many cells (columns of rows). A declared VM has about 72 cells."""

MAX_AUTOMATIC_SECONDS: Final = 10

STEP_INTERVAL: Final = 1.0
"""The cluster gets this many seconds to commit one change of the timer before the next one."""


def seconds_for(cells: int) -> int:
    """Return the election timer for a database of this size."""
    return min(math.ceil(cells / CELLS_PER_SECOND), MAX_AUTOMATIC_SECONDS)


def adjust_election_timer(leader: IntentServer, current_ms: int, configured_seconds: int) -> float | None:
    """Move the timer towards the configured value, or else raise it to suit the database.

    An automatic timer never shrinks, because a destroyed topology may come back. Return the seconds until the
    next step, or None if the timer is right. Raises Unreachable and UserError.
    """
    if configured_seconds:
        wanted_ms = 1000 * configured_seconds
    else:
        wanted_ms = max(current_ms, 1000 * seconds_for(_count_cells(leader)))
    if wanted_ms == current_ms:
        return None
    # ovsdb-server at most doubles the timer in one step (raft_unixctl_change_election_timer in ovsdb/raft.c).
    next_ms = min(wanted_ms, 2 * current_ms)
    try:
        leader.command("cluster/change-election-timer", DATABASE, str(next_ms))
    except UserError as error:  # The server has lost its role, or has not committed the previous step.
        LOG.debug("cannot change the election timer yet: %s", error)
    else:
        LOG.info("changing the election timer of the intent database from %d to %d ms", current_ms, next_ms)
    return STEP_INTERVAL


def _count_cells(server: IntentServer) -> int:
    cells = re.search(r"\bcells:(\d+)", server.command("memory/show"))
    return int(cells[1]) if cells else 0
