"""Cache the replies of a network with DNS rules in the relay, which must see every answer."""

import math
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from vswitchctl.drivers.dnsmasq.dns_queries import is_failure, is_truncated
from vswitchctl.drivers.dnsmasq.dns_records import OPT, QUESTION_OFFSET, Record, read_records, skip_name
from vswitchctl.model.state.dns_rules import MAX_TTL

MAX_REPLIES: Final = 2048
MAX_REPLY_BYTES: Final = 4096

_EDNS_FIELDS: Final = 9
"""The bytes of an EDNS record before its options. They hold the client's UDP size and the DNSSEC flag."""


class _Entry(NamedTuple):
    reply: bytes
    records: list[Record]
    stored: float
    lifetime: int


class ReplyCache:
    """The recent UDP replies of one relay. The reply that was used longest ago gives way first."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._entries: dict[bytes, _Entry] = {}
        self._origin: object = None

    def follow(self, origin: object) -> None:
        """Forget all replies if their origin, such as the tenant or the resolvers, has changed."""
        if origin != self._origin:
            self._entries.clear()
            self._origin = origin

    def find(self, query: bytes) -> bytes | None:
        """Return the reply to an acceptable query, with the TTLs that remain."""
        key = _key(query)
        entry = self._entries.pop(key, None)
        if entry is None:
            return None
        age = math.floor(self._clock() - entry.stored) + 1
        if age >= entry.lifetime:
            return None
        self._entries[key] = entry
        reply = bytearray(entry.reply)
        question = slice(QUESTION_OFFSET, _end_of_name(query))
        reply[:2] = query[:2]
        reply[question] = query[question]  # A client may check the case of the letters.
        for record in entry.records:
            reply[record.ttl_offset : record.ttl_offset + 4] = (record.ttl - age).to_bytes(4)
        return bytes(reply)

    def add(self, query: bytes, reply: bytes) -> None:
        """Keep a reply for its shortest TTL. A negative reply has that in its SOA record (RFC 2308)."""
        question = slice(QUESTION_OFFSET, _end_of_name(query))
        if is_failure(reply) or is_truncated(reply) or len(reply) > MAX_REPLY_BYTES:
            return
        if reply[question].lower() != query[question].lower():
            return
        try:
            records = read_records(reply)
        except ValueError:
            return
        if records and records[-1].kind == OPT:
            # The EDNS options, such as a cookie, are meant for one client.
            reply = reply[: records.pop().data - 2] + bytes(2)
        if not records or any(record.kind == OPT for record in records):
            return
        lifetime = min(MAX_TTL, *(record.ttl for record in records))
        self._entries[_key(query)] = _Entry(reply, records, self._clock(), lifetime)
        if len(self._entries) > MAX_REPLIES:
            del self._entries[next(iter(self._entries))]


def _end_of_name(query: bytes) -> int:
    return skip_name(query, QUESTION_OFFSET)


def _key(query: bytes) -> bytes:
    """Return all of a query that the reply depends on: the flags, the question and the EDNS fields."""
    end = _end_of_name(query)
    return query[2:QUESTION_OFFSET] + query[QUESTION_OFFSET:end].lower() + query[end : end + 4 + _EDNS_FIELDS]
