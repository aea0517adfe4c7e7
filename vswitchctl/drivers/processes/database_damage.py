"""Tell a damaged database file from one whose last write a power cut has interrupted.

ovsdb-server takes any damage for such a write. It serves the records before the damage, and overwrites the
rest with its next write (read_db in ovsdb/ovsdb-server.c, and ovsdb_log_write in ovsdb/log.c).

To tell damage from a torn write, each acknowledged change updates `intent.db.stored` with the synced size of
the database, and with the headers of its first two records, which change in a compaction. Before the server
starts, a torn end beyond that size is cut off, and any other damage is refused. A write does not wait for the
mark to be synced, because an outdated one only protects less. A running server still has all rows, so it
writes a damaged file again before it stops.

A member also acknowledges the changes of other hosts, so its daemon watches the file, and renews and syncs
the mark 50 ms after each write. Damage that affects only what was written since then, or while the daemon was
stopped, can pass for a torn write.
"""

import hashlib
import json
import logging
import os
import threading
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl import durable
from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER
from vswitchctl.drivers.processes.database_records import RECORD_END, Records, read_fingerprint
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

MARK_BYTES: Final = 256
"""A mark has a fixed size within one sector, so it can be overwritten in place, even on a full disk."""

_RENEWAL: Final = threading.Lock()
"""Keeps a slow thread from overwriting a newer mark."""


class _Extent(NamedTuple):
    fingerprint: bytes
    size: int


class StoredMark:
    """A file beside a database that says how much of the database is known to be on the disk.

    An outdated mark causes no false alarm, so a write need not wait until the mark is synced.
    """

    def __init__(self, database: Path) -> None:
        self._database = database
        self.path = database.with_name(f"{database.name}.stored")

    def renew(self) -> None:
        """Sync the database, and note its size. A failure is only logged, because no data depends on it."""
        self._renew(is_durable=False)

    def renew_durably(self) -> None:
        """Renew the mark and sync it, unless a command that retires the database has deleted it."""
        if self.path.exists():
            self._renew(is_durable=True)

    def _renew(self, *, is_durable: bool) -> None:
        try:
            with _RENEWAL:
                extent = self._sync_database()
                if extent is not None:
                    self._write(extent, is_durable)
        except OSError as error:
            LOG.warning(
                "cannot update %s, so a loss of the latest changes may go unnoticed: %s", self.path, error
            )

    def _sync_database(self) -> _Extent | None:
        """Return what is now on the disk, or None if the server is in the middle of a record."""
        with self._database.open("rb") as file:
            fingerprint = read_fingerprint(file)
            size = file.seek(0, os.SEEK_END)
            file.seek(max(0, size - len(RECORD_END)))
            if file.read(len(RECORD_END)) != RECORD_END:
                return None
            os.fdatasync(file)
        return _Extent(fingerprint, size)

    def _write(self, extent: _Extent, is_durable: bool) -> None:
        text = json.dumps({"fingerprint": extent.fingerprint.decode(), "size": extent.size})
        content = text.encode().ljust(MARK_BYTES)
        if not is_durable and not self.path.exists():
            write_private(self.path, content)
            return
        with self.path.open("r+b", buffering=0) as file:
            file.write(content)
            if is_durable:
                os.fdatasync(file)

    def _read(self) -> _Extent | None:
        try:
            content = json.loads(self.path.read_bytes()[:MARK_BYTES])
            return _Extent(str(content["fingerprint"]).encode(), int(content["size"]))
        except FileNotFoundError, ValueError, KeyError, TypeError:
            return None

    @property
    def is_of_member(self) -> bool:
        """Return whether the database belonged to a cluster when it was last marked."""
        extent = self._read()
        return extent is not None and extent.fingerprint.startswith(CLUSTER_HEADER)

    def required_size(self, records: Records) -> int:
        """Return how many bytes of the database must be intact."""
        extent = self._read()
        if extent is None:
            return len(records.data)  # Any record may hold an acknowledged change.
        # A fingerprint is shorter while the file has only one intact record.
        if all(old == new for old, new in zip(extent.fingerprint, records.fingerprint, strict=False)):
            return extent.size
        return 0  # The server has compacted the file since the last acknowledged change.


class Damage(NamedTuple):
    """`state` completes the sentence "the file is ...", and `records` are what is left of the file."""

    state: str
    records: Records


def find_damage(file: Path, mark: StoredMark | None = None) -> Damage | None:
    """Return the damage of a database, or None if at most an unacknowledged write is torn. Raises OSError.

    Without `mark`, the file may be missing, and its last record counts as unacknowledged.
    """
    if not file.exists():
        has_existed = mark is not None and mark.path.exists()
        return Damage("missing", Records(b"")) if has_existed else None
    records = Records(file.read_bytes())
    size = len(records.data)
    required_size = 0 if mark is None else mark.required_size(records)
    if size == 0:
        return Damage("empty", records)
    if size < required_size:
        return Damage(f"cut short to {size:,} of {required_size:,} bytes", records)
    # The first two records are the schema and the data of the last compaction, which no power cut tears.
    has_torn_start = len(records.leading) < 2 and records.intact_size < size
    if has_torn_start or records.after_damage or records.intact_size < required_size:
        return Damage(f"damaged after byte {records.intact_size:,}", records)
    return None


def drop_torn_write(file: Path) -> None:
    """Cut off what follows the intact records, because ovsdb-tool refuses such a file. Raises OSError."""
    if not file.exists():
        return
    records = Records(file.read_bytes())
    if records.intact_size < len(records.data):
        os.truncate(file, records.intact_size)
        durable.sync(file)


def copy_name(file: Path, damage: Damage) -> str:
    """Name the copy of a damaged file after its content, so that repeated starts make only one."""
    return f"{file.name}.damaged-{hashlib.sha256(damage.records.data).hexdigest()[:8]}"


def keep_copy(copy: Path, content: bytes) -> str:
    """Save a copy unless it exists, and return a sentence that says where it is, or why there is none."""
    try:
        if not copy.exists():
            write_private(copy, content)
    except OSError as error:
        return f"Copy the file yourself, because {copy} cannot be written: {error.strerror}"
    return f"A copy of the file is in {copy}"
