"""Record the outcome of the daily backup, and the time by which the next one must succeed.

The record is in the run directory, so a full disk does not prevent writing it. Like the timer, it uses
the monotonic clock. A backup therefore does not become overdue while the host is off or its time is wrong.
"""

import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.host_facts import BackupFact
from vswitchctl.settings import BACKUP_RECORD_FILE, Settings

TIMER: Final = "vswitchctl-backup.timer"
TIMER_FILE: Final = Path("/usr/lib/systemd/system", TIMER)
MASK_FILE: Final = Path("/etc/systemd/system", TIMER)
"""`systemctl mask` makes this path a link to /dev/null (systemctl(1))."""

BOOT_ID_FILE: Final = Path("/proc/sys/kernel/random/boot_id")

INTERVAL: Final = 24 * 3600
GRACE: Final = 3600
"""A backup may be late by this many seconds, in which its service makes several attempts."""


@dataclass(frozen=True)
class _Record:
    """`deadline` is a time of the monotonic clock, which is valid only during the boot `boot`."""

    boot: str
    deadline: float
    summary: str = "the first backup since the start of this host is not due yet"
    error: str = ""


def expect_backups(settings: Settings) -> None:
    """Set the deadline of the first backup after a boot. A later call changes nothing. Raises OSError."""
    if _read(settings) is None:
        _file(settings).store(_first_record())


def record_success(settings: Settings, summary: str) -> None:
    _file(settings).store(_Record(BOOT_ID_FILE.read_text(), time.monotonic() + INTERVAL + GRACE, summary))


def record_failure(settings: Settings, error: str) -> None:
    record = _read(settings) or _first_record()
    _file(settings).store(replace(record, error=error))


def backup_fact(settings: Settings) -> BackupFact | None:
    """Return the state of the daily backup, or None if this host is not meant to take one."""
    record = _read(settings)
    if record is None or MASK_FILE.resolve() == Path("/dev/null"):
        return None
    is_overdue = time.monotonic() > record.deadline and TIMER_FILE.exists()
    return BackupFact(record.summary, record.error, is_overdue)


def _first_record() -> _Record:
    return _Record(BOOT_ID_FILE.read_text(), time.monotonic() + GRACE)


def _read(settings: Settings) -> _Record | None:
    record = _file(settings).load()
    return record if record and record.boot == BOOT_ID_FILE.read_text() else None


def _file(settings: Settings) -> SavedModel[_Record]:
    return SavedModel(settings.run_dir / BACKUP_RECORD_FILE, _Record, "a failed backup may go unnoticed")
