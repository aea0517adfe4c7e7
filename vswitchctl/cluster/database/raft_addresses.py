"""Change the addresses of the servers in the Raft log of a stopped database server.

ovsdb-tool(1) has no command for this, and a membership change needs a majority at the old addresses. Raft
identifies a server by its ID, and uses the address only to connect (raft_open_conn in ovsdb/raft.c). The
members therefore keep their votes and their log entries, and the newest log wins the next election as usual.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from vswitchctl import durable
from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER, run_tool
from vswitchctl.errors import UserError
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
    servers: Mapping[str, str] = {}
    for _, record in _read_records(file):
        # A log entry that changes the membership has "servers", and a snapshot has "prev_servers".
        # Both map server IDs to addresses. Any other record leaves the configuration as it is.
        servers = record.get("servers") or record.get("prev_servers") or servers
    return set(servers.values())


def _rewrite_records(file: Path, addresses: Mapping[str, str]) -> Iterator[bytes]:
    for text, record in _read_records(file):
        changes = _changed_fields(record, addresses)
        new_text = _encode_record(record | changes) if changes else text
        yield _header(new_text) + new_text


def _encode_record(record: Mapping[str, Any]) -> bytes:
    return json.dumps(record, ensure_ascii=False, separators=(",", ":")).encode() + b"\n"


def _read_records(file: Path) -> Iterator[tuple[bytes, dict[str, Any]]]:
    """Yield the text and the content of each record. "Clustered Format" in ovsdb(5) describes them."""
    with file.open("rb") as log:
        while header := log.readline():
            try:
                length = int(header.split()[2])  # The header is "OVSDB CLUSTER <length> <hash>".
                text = log.read(length)
                if header != _header(text):
                    raise ValueError("a record does not match its checksum")
                record = json.loads(text)
            except (ValueError, IndexError) as error:
                raise UserError(
                    f"the database file {file} is damaged: {error}",
                    "change the addresses of the other members first. This host then copies their database",
                ) from error
            yield text, record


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
