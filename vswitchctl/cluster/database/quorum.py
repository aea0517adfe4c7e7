"""Check whether this host's database server can reach a majority of the cluster members."""

from pathlib import Path

from vswitchctl.cluster.database.status_text import parse_status
from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.errors import InternalError
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import UNIX

REPLY_TIMEOUT = scaled(0.5)
"""The database server must report its quorum status within this many seconds.

The timeout is short, because the check delays an error message that the user is waiting for.
"""


def has_lost_quorum(remote: str, database: str) -> bool:
    """Check whether the database server at the Unix socket `remote` has lost its quorum.

    Return False if the server does not reply.

    This function counts the reachable cluster members itself, because OVSDB is slow to report a lost quorum.
    The column `connected` in its _Server database changes only after a failed election. That can take four
    election timeouts (raft_run in ovsdb/raft.c).
    """
    if not remote.startswith(UNIX):
        return False
    # The control socket of ovsdb-server is in the same directory as the database socket.
    control = Path(remote.removeprefix(UNIX)).with_suffix(".ctl")
    try:
        status = parse_status(str(call(f"{UNIX}{control}", "cluster/status", [database], REPLY_TIMEOUT)))
    # Report no quorum loss for a standalone database, or a server that vswitchctl did not start.
    except CallFailed, CallRefused, InternalError:
        return False
    return 2 * sum(member.reachable for member in status.members) <= len(status.members)
