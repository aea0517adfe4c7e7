"""Find the intact records of an OVSDB file, which is a log of records with checksums (ovsdb(5)).

ovsdb-tool cannot do this job, because it stops at the first damaged record.
"""

import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple

from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER
from vswitchctl.errors import UserError

MAX_HEADER_BYTES: Final = 128

RECORD_END: Final = b"}\n"
"""Only the end of a record has these bytes, because its JSON object is written on one line."""

_HEADER: Final = re.compile(rb"OVSDB (?:JSON|CLUSTER) (?P<length>[0-9]{1,12}) (?P<hash>[0-9a-f]{40})\n")


class Record(NamedTuple):
    end: int
    header: bytes
    body: memoryview

    def decode(self) -> dict[str, Any]:
        content: dict[str, Any] = json.loads(bytes(self.body))
        return content


class Records:
    """The records of a file. ovsdb-server reads the `leading` ones, and drops those `after_damage`."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.leading: list[Record] = []
        self.after_damage: list[Record] = []
        self.intact_size = 0
        for start, record in _find_intact(data):
            if start == self.intact_size:
                self.leading.append(record)
                self.intact_size = record.end
            else:
                self.after_damage.append(record)

    @property
    def fingerprint(self) -> bytes:
        """Return the intact part of what `read_fingerprint` returns."""
        return b"".join(record.header for record in self.leading[:2])


def _find_intact(data: bytes) -> Iterator[tuple[int, Record]]:
    view = memoryview(data)
    for header in _HEADER.finditer(data):
        end = header.end() + int(header["length"])
        body = view[header.end() : end]
        if hashlib.sha1(body, usedforsecurity=False).hexdigest().encode() == header["hash"]:
            yield header.start(), Record(end, header[0], body)


def read_whole(file: Path, remedy: str) -> list[Record]:
    """Return all records of a file. Raises OSError, and UserError with `remedy` if a record is damaged."""
    records = Records(file.read_bytes())
    if records.intact_size < len(records.data):
        raise UserError(f"the database file {file} is damaged after byte {records.intact_size:,}", remedy)
    return records.leading


def latest_members(records: Iterable[Record]) -> set[str]:
    """Return the addresses of the members that a Raft log names last. A standalone database has none."""
    return set(latest_servers(records).values())


def latest_servers(records: Iterable[Record]) -> dict[str, str]:
    """Map the ID of each server that a Raft log names last to its address."""
    servers: dict[str, str] = {}
    for record in records:
        if record.header.startswith(CLUSTER_HEADER):
            # A snapshot lists the members in "prev_servers", and a change of membership in "servers".
            content = record.decode()
            servers = content.get("servers") or content.get("prev_servers") or servers
    return servers


def read_fingerprint(file: BinaryIO) -> bytes:
    """Return the headers of the first two records, which change only if the file is compacted or replaced."""
    first = _HEADER.fullmatch(file.readline(MAX_HEADER_BYTES))
    if first is None:
        return b""
    file.seek(first.end() + int(first["length"]))
    second = _HEADER.fullmatch(file.readline(MAX_HEADER_BYTES))
    return first[0] + (second[0] if second else b"")
