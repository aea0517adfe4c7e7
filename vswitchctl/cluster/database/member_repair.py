"""Repair this host's database member after a full disk, as soon as the disk has room again.

If the member has a gap in its Raft log, or could not store its vote, the daemon compacts the log or restarts
the server. A member with both faults must join again.
"""

import logging
import shutil
from typing import Final

from vswitchctl.cluster.database.own_member import REPLY_TIMEOUT
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.drivers.processes.member_file import find_log_fault
from vswitchctl.errors import UserError
from vswitchctl.model.views.database import FAILED
from vswitchctl.runtime.disk_faults import find_fault
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

SPARE_BYTES: Final = 2**18
"""A repair waits until the disk has room for a copy of the database file, and for this many more bytes."""


def repair_member(settings: Settings) -> None:
    """Restart a server that has given up, or rewrite a Raft log that has gaps.

    Raises UserError if the member needs the user's help, and Unreachable if its server does not reply.
    """
    server = IntentServer(settings)
    if not server.clustered:
        return
    has_room = shutil.disk_usage(server.file.parent).free >= server.file.stat().st_size + SPARE_BYTES
    if _has_failed(settings):
        if not has_room:
            raise UserError(
                f"this host's database member has failed, because the disk of {server.file} is full",
                "free some space on that disk",
            )
        fault = find_fault(server.file.parent, server.file)
        if fault is not None:
            raise UserError(f"this host's database member has failed, because {fault.reason}", fault.remedy)
        server.check_log()  # A failed server writes no snapshot, and would not start with a damaged log.
        with lock_directory(settings.run_dir):
            if _has_failed(settings):  # A command may have replaced the member in the meantime.
                server.down()
                server.up()
                LOG.info("restarted the database member, which had failed to write its log")
    elif has_room:
        damage = find_log_fault(server.file)
        if damage:
            server.command("ovsdb-server/compact", DATABASE)
            LOG.info("rewrote the log of the database member, which was damaged (%s)", damage)


def _has_failed(settings: Settings) -> bool:
    """Check whether the server still has the database, but takes no more part in its cluster.

    A server fails if it cannot store its vote, or if it is the leader and cannot store a change. It then
    either reports the status 'failed' or no longer knows its cluster (raft_handle_write_error and raft_run in
    ovsdb/raft.c).
    """
    server = IntentServer(settings, REPLY_TIMEOUT)
    server.says("connected")  # This raises Unreachable if the member has left its cluster instead.
    try:
        return f"Status: {FAILED}" in server.command("cluster/status", DATABASE).splitlines()
    except UserError as error:
        return "unknown cluster" in error.message
