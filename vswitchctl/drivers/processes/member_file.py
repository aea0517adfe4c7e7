"""Read and check the Raft log of a cluster member, and convert the log to a standalone database."""

from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.processes.database_copy import Schema, encode_record, read_file
from vswitchctl.drivers.processes.database_file import run_tool
from vswitchctl.drivers.processes.database_records import Record, latest_members, read_whole
from vswitchctl.drivers.processes.program_files import file_stamp
from vswitchctl.errors import UserError
from vswitchctl.pki.private_file import write_private
from vswitchctl.runtime.memo import function_cache

Entry = tuple[Schema | None, Any]
"""A Raft log entry, as the pair (schema, transaction).

The schema is None for an ordinary change. If the schema is set, the transaction contains the entire database,
or is None for a schema conversion that keeps the data (see `server_versions.py`).
"""

_ENTRY_WITHOUT_DATA: Final[Entry] = (None, None)

_REJOIN: Final = "vswitchctl db join --replace"

REJOIN_CAVEAT: Final = (
    "This host's copy may have changes that the others lack, so the command saves it as "
    "intent.db.before-cluster"
)
"""This sentence follows each advice to replace the log of a member."""


def write_standalone(file: Path, member: Path) -> None:
    """Convert a Raft log to a standalone database file, and verify the result. Raises UserError.

    This function works around a bug in `ovsdb-tool cluster-to-standalone`, which writes an unreadable file if
    the cluster's schema has been upgraded. Open vSwitch 3.1.2 and 3.2 fix the bug (ovsdb/ovsdb-tool.c, commit
    5575539f6).
    """
    run_tool("cluster-to-standalone", str(file), str(member))
    entries = _read_entries(member)
    schema = next(entry_schema for entry_schema, _ in reversed(entries) if entry_schema)
    has_outdated_schema = run_tool("db-version", str(file)).strip() != schema.get("version", "")
    if has_outdated_schema:
        write_private(file, b"".join(map(encode_record, [schema, *_current_changes(entries)])))
    read_file(file, schema)  # This raises UserError if the result is unreadable.


def find_log_fault(member: Path) -> str:
    """Return the reason why ovsdb-server would reject this Raft log, or '' if the log is valid.

    For example, a full disk can leave gaps in the log, because a Raft follower continues after a failed write
    (raft_handle_append_entries in ovsdb/raft.c).
    """
    fault = ""
    for _ in range(2):  # Try twice, because the check can fail while the server writes the log.
        try:
            _check_log(member, file_stamp(str(member)))
        except UserError as error:
            _, _, fault = error.message.rpartition(f"{member}: ")  # The reason follows the file name.
        else:
            return ""
    return fault


@function_cache(maxsize=1)
def _check_log(member: Path, _stamp: str) -> None:
    """Raise UserError if the log is invalid. A valid log is not read again until its stamp changes."""
    run_tool("check-cluster", str(member))


def suggest_log_repair(member: Path) -> str:
    """Return the remedy for a damaged Raft log, which depends on whether another member has a copy."""
    try:
        local = run_tool("db-local-address", str(member)).strip()
        addresses = read_member_addresses(member)
    except UserError:
        local = ""
        addresses = ()
    others = [address for address in addresses if address != local]
    if others:
        command = f"{_REJOIN} {local} {' '.join(others)}"
        return f"copy the database again from the other members: {command}. {REJOIN_CAVEAT}"
    if addresses:
        return f"no other member has a copy, so {_suggest_restore(member)}"
    return suggest_repair_without_members(member)


def suggest_repair_without_members(member: Path) -> str:
    """Return the remedy for a Raft log from which the other members cannot be read."""
    return (
        f"if the cluster has other members, copy the database from them with '{_REJOIN} ADDRESS MEMBER'. "
        f"{REJOIN_CAVEAT}. If there are no others, {_suggest_restore(member)}"
    )


def _suggest_restore(member: Path) -> str:
    # A purge refuses to delete a member's file, and 'db leave' needs a running server.
    return (
        "follow 'Restore a site after a total loss' in docs/how-to/back-up-the-database.md. To use this host "
        f"for that, first move {member} to another directory and delete the host's networks and state with "
        "'vswitchctl down --purge'"
    )


def read_member_addresses(member: Path) -> tuple[str, ...]:
    """Return the most recent addresses of the cluster members from a Raft log. Raises UserError."""
    return tuple(sorted(latest_members(_read_records(member))))


def read_topology_names(member: Path) -> set[str]:
    """Return the names of the topologies that a Raft log contains. Raises UserError.

    Unlike ovsdb-server, this function can read a damaged log in which entries are missing.
    """
    names: dict[str, str] = {}
    for change in _current_changes(_read_entries(member)):
        for uuid, row in change.get("Topology", {}).items():
            if row is None:  # The transaction deletes the row.
                names.pop(uuid, None)
            elif "name" in row:
                names[uuid] = row["name"]
    return set(names.values())


def has_conversion_without_data(member: Path) -> bool:
    """Check whether a Raft log has an entry that Open vSwitch 3.1.0 cannot read."""
    try:
        return any(schema is not None and change is None for schema, change in _read_entries(member))
    except UserError:  # `find_log_fault` describes the damage.
        return False


def _current_changes(entries: list[Entry]) -> list[Any]:
    """Return the last copy of the entire database in a Raft log, followed by the later transactions."""
    changes: list[Any] = []
    for schema, change in entries:
        if change is not None:
            is_entire_database = schema is not None
            if is_entire_database:
                changes.clear()
            changes.append(change)
    return changes


def _read_entries(member: Path) -> list[Entry]:
    """Return a Raft log's last snapshot and the later entries. Raises UserError if the file is damaged."""
    entries: dict[int, Entry] = {}
    for record in map(Record.decode, _read_records(member)):
        if "prev_data" in record:  # The record is a snapshot, which replaces all earlier entries.
            entries = {record["prev_index"]: tuple(record["prev_data"])}
        # Raft can overwrite its log, so discard old entries with the same or a higher index.
        elif "index" in record:
            # The entries are in ascending order, and `popitem` removes the last one.
            while entries and next(reversed(entries)) >= record["index"]:
                entries.popitem()
            entries[record["index"]] = tuple(record.get("data", _ENTRY_WITHOUT_DATA))
    return list(entries.values())


def _read_records(member: Path) -> list[Record]:
    return read_whole(member, suggest_repair_without_members(member))
