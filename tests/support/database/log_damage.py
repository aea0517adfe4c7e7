"""What a power cut or a bad disk can do to the log of a stopped member."""

from collections.abc import Callable
from pathlib import Path

from vswitchctl.drivers.processes.database_copy import encode_record

LOG = "var/lib/vswitchctl/intent.db"
"""The path of the log on the disk of a lab host."""

SECTOR = 512


def _zero_sector(file: Path, position: int) -> None:
    data = file.read_bytes()
    file.write_bytes((data[:position] + bytes(SECTOR) + data[position + SECTOR :])[: len(data)])


def _zero_end(file: Path, position: int) -> None:
    data = file.read_bytes()
    file.write_bytes(data[:position].ljust(len(data), b"\0"))


def _drop_records(file: Path, position: int) -> None:
    """Cut the file between two records, so that its content alone shows no damage."""
    data = file.read_bytes()
    file.write_bytes(data[: max(0, data.rfind(b"OVSDB CLUSTER", 0, position + len("OVSDB CLUSTER")))])


DAMAGES: dict[str, Callable[[Path, int], None]] = {
    "a zeroed sector": _zero_sector,
    "a zeroed end": _zero_end,
    "lost records": _drop_records,
    "an empty file": lambda file, _: file.write_text(""),
    "a missing file": lambda file, _: file.unlink(),
}
"""Each function destroys at least the record at a position of the file."""


def tear_a_write(file: Path) -> None:
    """Append the start of a record that the member has never acknowledged."""
    record = encode_record({"term": 1, "index": 10**6, "data": [None, {}]})
    with file.open("ab") as log:
        log.write(record.replace(b"OVSDB JSON", b"OVSDB CLUSTER")[:-9])
