"""Check whether this host's database server can reach a majority of the cluster members."""

from __future__ import annotations

from pathlib import Path

from vswitchctl.cluster.status_text import parse_status
from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.errors import InternalError
from vswitchctl.settings import UNIX
from vswitchctl.time_scale import scaled

REPLY_TIMEOUT = scaled(0.5)
"""The database server must report its quorum status within this many seconds.

The timeout is short, because the check delays an error message that the user is waiting for.
"""


def has_lost_quorum(remote: str, database: str) -> bool:
    """Check whether the database server at the Unix socket `remote` has lost its quorum.

    Return False if the server does not reply.

    This function counts the reachable cluster members. The column `connected` in the _Server database would
    show the loss too late, because it changes only after a failed election. The leader needs up to two
    election timeouts to step down, and the election needs two more (raft_run in ovsdb/raft.c of Open
    vSwitch).
    """
    if not remote.startswith(UNIX):
        return False
    # The control socket of ovsdb-server is in the same directory as the database socket.
    control = Path(remote.removeprefix(UNIX)).with_suffix(".ctl")
    try:
        status = parse_status(str(call(f"{UNIX}{control}", "cluster/status", [database], REPLY_TIMEOUT)))
    # The query fails if the database is not clustered, or if vswitchctl did not start the server.
    except (CallFailed, CallRefused, InternalError):
        return False
    return 2 * sum(member.reachable for member in status.members) <= len(status.members)
