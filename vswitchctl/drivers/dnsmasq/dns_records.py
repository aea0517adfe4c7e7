"""Find the records in a DNS message (RFC 1035 section 4.1.3).

The keeper looks at every reply, and dnspython would be too slow and too large for that.
"""

import struct
from typing import Final, NamedTuple

CNAME: Final = 5
PTR: Final = 12
SRV: Final = 33
OPT: Final = 41

QUESTION_OFFSET: Final = 12

_COUNTS: Final = struct.Struct("!4x4H")
_FIELDS: Final = struct.Struct("!H2xIH")
_POINTER: Final = 0xC0
_MAX_STEPS: Final = 255
"""A name has at most 127 labels, and a pointer may lead to each of them."""


class Record(NamedTuple):
    """A resource record. `start` and `data` are the offsets of its owner's name and of its data."""

    kind: int
    ttl: int
    start: int
    data: int

    @property
    def ttl_offset(self) -> int:
        return self.data - 6


def read_records(message: bytes) -> list[Record]:
    """Return the records of all sections. Raises ValueError if the message is malformed."""
    records = []
    try:
        questions, *counts = _COUNTS.unpack_from(message)
        offset = QUESTION_OFFSET
        for _ in range(questions):
            offset = skip_name(message, offset) + 4
        for _ in range(sum(counts)):
            fields = skip_name(message, offset)
            kind, ttl, length = _FIELDS.unpack_from(message, fields)
            records.append(Record(kind, ttl, offset, fields + _FIELDS.size))
            offset = fields + _FIELDS.size + length
    except (IndexError, struct.error) as error:
        raise ValueError("the DNS message is cut short") from error
    return records


def alias_targets(message: bytes) -> list[str]:
    """Return the names to which the CNAME records lead. Raises ValueError if the message is malformed."""
    return [read_name(message, record.data) for record in read_records(message) if record.kind == CNAME]


def with_zero_ttls(message: bytes) -> bytes:
    """Return a message that no cache may keep (RFC 1035 section 3.2.1). Raises ValueError if malformed."""
    changed = bytearray(message)
    for record in read_records(message):
        if record.kind != OPT:  # EDNS keeps its flags in that field.
            changed[record.ttl_offset : record.ttl_offset + 4] = bytes(4)
    return bytes(changed)


def skip_name(message: bytes, offset: int) -> int:
    """Return the offset behind a name. Raises IndexError if the message ends before."""
    while 0 < message[offset] < _POINTER:
        offset += 1 + message[offset]
    return offset + (2 if message[offset] else 1)


def read_name(message: bytes, offset: int) -> str:
    """Return a name in lower case and without a final dot. Raises ValueError if it is malformed."""
    labels: list[bytes] = []
    for _ in range(_MAX_STEPS):
        if offset >= len(message):
            break
        length = message[offset]
        if not length:
            return b".".join(labels).lower().decode("latin-1")
        if length >= _POINTER:
            offset = int.from_bytes(message[offset : offset + 2]) & 0x3FFF
        else:
            labels.append(message[offset + 1 : offset + 1 + length])
            offset += 1 + length
    raise ValueError("a name in the DNS message has no end")
