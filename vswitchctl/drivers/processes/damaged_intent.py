"""Keep a copy of a damaged intent database, and explain what may be lost and how to recover."""

import logging
from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final, NoReturn

from vswitchctl.drivers.processes.database_damage import Damage, StoredMark, copy_name, keep_copy
from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER
from vswitchctl.drivers.processes.database_records import Record
from vswitchctl.drivers.processes.member_file import suggest_repair_without_members
from vswitchctl.errors import UserError
from vswitchctl.settings import BACKUPS_DIRECTORY
from vswitchctl.shell_words import shell_command

LOG = logging.getLogger(__name__)

MAX_NAMES: Final = 5


class DamagedDatabase(UserError):
    """The intent database has lost changes, so the user must choose the state to restore."""


def is_member_log(damage: Damage, mark: StoredMark) -> bool:
    return damage.records.data.startswith(CLUSTER_HEADER) or mark.is_of_member


def save_before_rejoin(file: Path, damage: Damage) -> None:
    """Keep a copy of a member's damaged log, and log why it is replaced. Raises DamagedDatabase."""
    sentences = [f"the intent database {file} is {damage.state}", _describe_loss(damage)]
    if damage.records.data:
        copy = _copy_path(file, damage)
        sentences.append(keep_copy(copy, damage.records.data))
        if not copy.exists():
            raise DamagedDatabase(". ".join(sentences), "make room on the disk, and run: vswitchctl up")
    sentences.append("This member does not vote until a majority of the cluster has sent it the database")
    LOG.warning("%s", ". ".join(sentences))


def _copy_path(file: Path, damage: Damage) -> Path:
    return file.parent / BACKUPS_DIRECTORY / copy_name(file, damage)  # A purge keeps this directory.


def refuse_damage(file: Path, damage: Damage, mark: StoredMark) -> NoReturn:
    """Keep a copy of a damaged file that no known member can replace, and raise DamagedDatabase."""
    records = damage.records
    copy = _copy_path(file, damage)
    subject = f"the intent database {file} is {damage.state}"
    sentences = [subject, _describe_loss(damage)]
    if records.data:
        sentences.append(keep_copy(copy, records.data))
    sentences.append("The database was not started, so no network changes until you have chosen what to do")
    if is_member_log(damage, mark):
        remedy = _suggest_for_member(file, damage, mark)
    else:
        remedy = _suggest_for_single_host(copy, damage)
    raise DamagedDatabase(". ".join(sentences), remedy)


def _describe_loss(damage: Damage) -> str:
    kept = list(_transactions(damage.records.leading))
    dates = [transaction["_date"] for transaction in kept if "_date" in transaction]
    if not dates:
        return "All its topologies, addresses and tokens may be missing"
    last_intact = datetime.fromtimestamp(dates[-1] / 1000).astimezone()
    sentence = f"Any change after {last_intact:%Y-%m-%d %H:%M:%S %Z} may be missing"
    subjects = _name_subjects(kept, list(_transactions(damage.records.after_damage)))
    return f"{sentence}, including changes of {', '.join(subjects)}" if subjects else sentence


def _name_subjects(kept: Sequence[dict[str, Any]], lost: Sequence[dict[str, Any]]) -> list[str]:
    """Name some of the topologies and tokens that the lost transactions change."""
    subjects = []
    for table, noun in (("Topology", "topology"), ("Token", "token")):
        names = {}
        for transaction in (*kept, *lost):
            for uuid, row in transaction.get(table, {}).items():
                if row and "name" in row:
                    names[uuid] = row["name"]
        changed = set[str]()
        for transaction in lost:
            changed.update(names[uuid] for uuid in transaction.get(table, {}) if uuid in names)
        subjects += [f"{noun} '{name}'" for name in sorted(changed)[:MAX_NAMES]]
    return subjects


def _transactions(records: Sequence[Record]) -> Iterator[dict[str, Any]]:
    for record in records:
        content = record.decode()
        if record.header.startswith(CLUSTER_HEADER):
            _schema, content = content.get("data") or content.get("prev_data") or (None, {})
        if content:
            yield content


def _suggest_for_single_host(copy: Path, damage: Damage) -> str:
    ways = [_suggest_backups(copy.parent)]
    if len(damage.records.leading) > 1:
        intact = copy.with_name(f"{copy.name}.intact")
        keep_copy(intact, damage.records.data[: damage.records.intact_size])
        if intact.exists():
            ways.append(f"To go on without the missing changes, run: {_restore_command(intact)}")
    ways.append(
        "To delete this host's networks and start with an empty database, run: vswitchctl down --purge"
    )
    return ". ".join(ways)


def _suggest_for_member(file: Path, damage: Damage, mark: StoredMark) -> str:
    # The intact part of a founder's log may lack the members that joined later.
    ways = [suggest_repair_without_members(file)]
    if damage.records.leading:
        cut = shell_command(f"truncate --size {damage.records.intact_size}", file)
        forget = shell_command("rm -f", mark.path)
        ways.append(f"The only member can also go on without the missing changes: {cut} && {forget}")
        ways.append("Never do that if the cluster has other members, because it can split the cluster")
    ways.append(f"The daily backups are in {file.parent / BACKUPS_DIRECTORY}")
    return ". ".join(ways)


def _suggest_backups(directory: Path) -> str:
    latest = max(directory.glob("[0-9]*-*-*.db"), default=None)  # Each name begins with a serial number.
    if latest is None:
        return f"{directory} has no daily backup. To restore another backup, run: vswitchctl db restore FILE"
    return f"to restore the latest of the daily backups in {directory}, run: {_restore_command(latest)}"


def _restore_command(backup: Path) -> str:
    return shell_command("vswitchctl db restore", backup)
