"""Change the addresses of the servers in the Raft log of a stopped database server.

ovsdb-tool(1) has no command for this, and a membership change needs a majority at the old addresses. Raft
identifies a server by its ID, and uses the address only to connect (raft_open_conn in ovsdb/raft.c). The
members therefore keep their votes and their log entries, and the newest log wins the next election as usual.
"""

import hashlib
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from vswitchctl import durable
from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER, run_tool
from vswitchctl.drivers.processes.database_records import Record, latest_members, read_whole
from vswitchctl.pki.private_file import write_private


def replace_addresses(file: Path, addresses: Mapping[str, str]) -> None:
    """Replace each key of `addresses` with its value, atomically. Raises UserError and OSError."""
    draft = file.with_name(f"{file.name}.new")
    try:
        write_private(draft, b"".join(_rewrite_records(file, addresses)))
        run_tool("check-cluster", str(draft))
        durable.rename(draft, file)
    finally:
        draft.unlink(missing_ok=True)


def read_addresses(file: Path) -> set[str]:
    """Return the addresses in a log's latest configuration. Raises UserError and OSError."""
    return latest_members(_read_records(file))


def _rewrite_records(file: Path, addresses: Mapping[str, str]) -> Iterator[bytes]:
    for record in _read_records(file):
        content = record.decode()
        changes = _changed_fields(content, addresses)
        new_text = _encode_record(content | changes) if changes else bytes(record.body)
        yield _header(new_text) + new_text


def _encode_record(record: Mapping[str, Any]) -> bytes:
    return json.dumps(record, ensure_ascii=False, separators=(",", ":")).encode() + b"\n"


def _read_records(file: Path) -> list[Record]:
    remedy = "change the addresses of the other members first. This host then copies their database"
    return read_whole(file, remedy)


def _changed_fields(record: Mapping[str, Any], addresses: Mapping[str, str]) -> dict[str, Any]:
    """Return those fields of a record that contain addresses, with the new addresses filled in."""

    def new_address(address: str) -> str:
        return addresses.get(address, address)

    changes: dict[str, Any] = {}
    for key in ("servers", "prev_servers"):
        if key in record:
            changes[key] = {server_id: new_address(address) for server_id, address in record[key].items()}
    if "local_address" in record:
        changes["local_address"] = new_address(record["local_address"])
    if "remote_addresses" in record:
        changes["remote_addresses"] = [new_address(address) for address in record["remote_addresses"]]
    return changes


def _header(text: bytes) -> bytes:
    """Return the line that precedes a record: 'OVSDB CLUSTER <length> <hash>'."""
    checksum = hashlib.sha1(text, usedforsecurity=False).hexdigest()
    return CLUSTER_HEADER + f"{len(text)} {checksum}\n".encode()
