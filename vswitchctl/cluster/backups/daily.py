"""Write the daily backup of the database, and delete the backups that are no longer needed."""

import re
import shutil
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.cluster.backups.backup import DatabaseMaintenance
from vswitchctl.cluster.backups.record import record_failure, record_success
from vswitchctl.drivers.processes.database_copy import DATABASE, read_rows, read_schema
from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.settings import BACKUPS_DIRECTORY, Settings

KEPT_DAYS: Final = 14

RESERVED_BYTES: Final = 64 * 2**20
"""A backup leaves at least this much space on the disk, which it shares with the database."""

_NAME: Final = re.compile(r"(?P<number>[0-9]{6,})-(?P<day>[0-9]{8})-[0-9]{6}\.db")
"""A name is NUMBER-DAY-TIME.db. The number gives the order, because the clock may have been wrong."""

_DRAFT: Final = re.compile(rf"\.{_NAME.pattern}\.[0-9]+")
"""`write_private` gives a backup this name until it is complete."""


class Backup(NamedTuple):
    number: int
    day: str
    file: Path


class Outcome(NamedTuple):
    """The result of a daily backup. `file` is None if this host had nothing to back up."""

    file: Path | None
    summary: str


def take_daily_backup(settings: Settings) -> Outcome:
    """Back up the database, and record the outcome for `doctor`. Raises VswitchctlError and OSError."""
    try:
        outcome = _back_up(settings)
    except (VswitchctlError, OSError) as error:
        record_failure(settings, str(error))
        raise
    record_success(settings, outcome.summary)
    return outcome


def _back_up(settings: Settings) -> Outcome:
    if not Embedded(settings).serves_intent:
        return Outcome(None, "this host needs no backup, because only the members store the database")
    maintenance = DatabaseMaintenance(settings)
    maintenance.check_can_back_up()  # Without a majority, the query below can wait until its timeout.
    if not _has_topologies(maintenance.remote):
        # The database may be empty because it was lost, and its backups are then all that is left.
        return Outcome(None, "no backup was written or deleted, because the database has no topology")
    directory = settings.state_dir / BACKUPS_DIRECTORY
    with lock_directory(directory):
        _delete_drafts(directory)
        _check_space(directory, IntentServer(settings).file)
        number = max((backup.number for backup in _list_backups(directory)), default=0) + 1
        file = directory / f"{number:06}-{datetime.now(UTC):%Y%m%d-%H%M%S}.db"
        maintenance.backup(file)
        for backup in _surplus(_list_backups(directory)):
            backup.file.unlink()
    return Outcome(file, f"the latest backup is {file}")


def _has_topologies(remote: str) -> bool:
    rows = read_rows(remote, read_schema(remote, DATABASE), ["Topology"])
    return bool(rows["Topology"])


def _delete_drafts(directory: Path) -> None:
    """Delete the incomplete backups that killed processes have left."""
    for file in directory.iterdir():
        if _DRAFT.fullmatch(file.name):
            file.unlink()


def _check_space(directory: Path, database: Path) -> None:
    """Raise UserError unless there is room for the backup, and for a compaction of the database."""
    needed = 2 * database.stat().st_size + RESERVED_BYTES
    if shutil.disk_usage(directory).free < needed:
        raise UserError(
            f"cannot write a backup, because the disk of {directory} has less than {needed // 2**20} MiB "
            "of free space",
            "free some space on that disk",
        )


def _list_backups(directory: Path) -> list[Backup]:
    """Return the daily backups, oldest first. Files with other names belong to the user."""
    backups = []
    for file in directory.iterdir():
        name = _NAME.fullmatch(file.name)
        if name:
            backups.append(Backup(int(name["number"]), name["day"], file))
    return sorted(backups)


def _surplus(backups: Sequence[Backup]) -> list[Backup]:
    """Return all backups except the latest, and the first of each of the last days that have one.

    Each start of the service causes a backup, so counting files would let one bad day replace them all.
    """
    first_of_days = []
    previous_day = ""
    for backup in backups:
        if backup.day != previous_day:
            first_of_days.append(backup)
        previous_day = backup.day
    kept = {*first_of_days[-KEPT_DAYS:], backups[-1]}
    return [backup for backup in backups if backup not in kept]
