"""Decides which DNS messages the relay forwards, and at what rate. The format is in RFC 1035 section 4.1."""

import logging
import re
import struct
import time
from collections.abc import Callable
from typing import Final

from vswitchctl.drivers.dnsmasq.dns_records import OPT, SRV
from vswitchctl.model.state.dns_rules import LABEL

LOG = logging.getLogger(__name__)

MAX_QUERY_BYTES: Final = 1232
"""The maximum size of a DNS query that the relay forwards.

A query with the longest name and EDNS padding (RFC 8467) needs less than half of this size.
"""

MAX_QUERY_RATE: Final = 200
"""The relay forwards at most this many DNS queries per second for each network.

Queries that dnsmasq answers from its cache do not count.
"""

CACHED_COST: Final = 0.1
"""A reply from the relay's own cache counts as this share of a query, because it still takes some work."""

MAX_QUERY_BURST: Final = 1000
"""The burst size of the DNS rate limit: a network may send this many queries at once."""

WARNING_INTERVAL: Final = 60.0
"""The minimum number of seconds between two warnings that a network exceeds its DNS rate limit."""

NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = range(6)

_HEADER: Final = struct.Struct("!6H")
"""The identifier, the flags, and the numbers of questions, answers, authorities and additional records."""

_TYPE_AND_CLASS: Final = struct.Struct("!HH")
"""The end of a question, which follows its name."""

_RESPONSE = 0x8000
_OPCODE = 0x7800
_RECURSION_DESIRED = 0x0100
_RECURSION_AVAILABLE = 0x0080
_AUTHORITATIVE = 0x0400
_TRUNCATED = 0x0200
_CODE = 0x000F
_MAX_LABEL_BYTES = 63
_MAX_NAME_BYTES = 255
_CLASS_IN = 1

_META_TYPES: Final = frozenset({0, OPT, *range(128, 255)})
"""The relay refuses these query types, which include TKEY, TSIG, IXFR and AXFR.

See RFC 6895 section 3.1. The relay treats type 255 (ANY) as a normal lookup.
"""

_SERVICE_NAME: Final = re.compile(r"_[a-z0-9-]+\._(?:tcp|udp|sctp|tls)\.(.+)")
"""The name of an SRV record, which consists of a service, a protocol and a host name (RFC 2782)."""

_OPT_RECORD: Final = struct.Struct("!BH6xH")
"""The header of an EDNS record: an empty name, the type, six ignored bytes and the data length.

See RFC 6891.
"""


def _flags(message: bytes) -> int:
    flags: int = _HEADER.unpack_from(message)[1]
    return flags


def is_request(message: bytes) -> bool:
    """Check whether a DNS message is a request with a complete header."""
    return len(message) >= _HEADER.size and not _flags(message) & _RESPONSE


def is_reply_to(query: bytes, message: bytes) -> bool:
    """Check whether a message is a response with a complete header and with the query's identifier."""
    return len(message) >= _HEADER.size and not is_request(message) and message[:2] == query[:2]


def has_records(reply: bytes) -> bool:
    """Check whether a reply has the requested records, or asks the client to fetch them over TCP."""
    _, flags, _, answers, *_ = _HEADER.unpack_from(reply)
    return bool((flags & _CODE) == NOERROR and (answers or flags & _TRUNCATED))


def is_authoritative(reply: bytes) -> bool:
    return bool(_flags(reply) & _AUTHORITATIVE)


def is_truncated(reply: bytes) -> bool:
    return bool(_flags(reply) & _TRUNCATED)


def is_server_failure(reply: bytes) -> bool:
    return _flags(reply) & _CODE == SERVFAIL


def is_failure(reply: bytes) -> bool:
    """Check whether a DNS reply shows that the server failed to resolve the query.

    Every error except NXDOMAIN is a failure. An empty reply is a failure if the server is neither
    authoritative nor recursive.
    """
    flags = _flags(reply)
    code = flags & _CODE
    if code != NOERROR:
        return code != NXDOMAIN
    server_can_answer = flags & (_AUTHORITATIVE | _RECURSION_AVAILABLE)
    return not has_records(reply) and not server_can_answer


def refusal_code(request: bytes) -> int | None:
    """Return the DNS error code for an unacceptable request, or None for an ordinary query."""
    _, flags, questions, answers, authorities, additionals = _HEADER.unpack_from(request)
    if flags & _OPCODE:
        return NOTIMP
    question = _first_question(request)
    if questions != 1 or not question:
        return FORMERR
    query_type, query_class = _TYPE_AND_CLASS.unpack(question[-_TYPE_AND_CLASS.size :])
    if query_type in _META_TYPES or query_class != _CLASS_IN or len(request) > MAX_QUERY_BYTES:
        return REFUSED
    rest = request[_HEADER.size + len(question) :]
    # Refuse a DNS query that contains any record other than EDNS, such as a TSIG signature.
    expected_additionals = 1 if rest else 0
    if answers or authorities or additionals != expected_additionals:
        return REFUSED
    if rest and not _is_edns_record(rest):
        return REFUSED
    return None


def error_reply(request: bytes, code: int) -> bytes:
    """Build a DNS error reply. It repeats the question, so that dnsmasq can identify the query."""
    identifier, flags, questions, *_ = _HEADER.unpack_from(request)
    question = _first_question(request) if questions else b""
    copied_flags = flags & (_OPCODE | _RECURSION_DESIRED)
    reply_flags = _RESPONSE | _RECURSION_AVAILABLE | copied_flags | code
    question_count = 1 if question else 0
    return _HEADER.pack(identifier, reply_flags, question_count, 0, 0, 0) + question


def question_name(request: bytes) -> str:
    """Return the name of an acceptable query in lower case, or '' if it is no host name."""
    labels = []
    rest = _first_question(request)
    while length := rest[0]:  # Each label follows a byte with its length, and a length of 0 ends the name.
        labels.append(rest[1 : 1 + length].lower().decode("latin-1"))
        rest = rest[1 + length :]
    return ".".join(labels) if all(map(LABEL.fullmatch, labels)) else ""


def names_in_question(request: bytes) -> list[str]:
    """Return the name in an acceptable query. For an SRV query, also return the host part of that name."""
    name = question_name(request)
    service = _SERVICE_NAME.fullmatch(name)
    if not service:
        return [name]
    query_type, _ = _TYPE_AND_CLASS.unpack(_first_question(request)[-_TYPE_AND_CLASS.size :])
    host_name = service[1]
    return [name, host_name] if query_type == SRV else [name]


def _first_question(request: bytes) -> bytes:
    """Return the name, type and class of the first question, or b"" if the question is malformed."""
    body = request[_HEADER.size :]
    offset = 0
    while offset < min(len(body), _MAX_NAME_BYTES):
        label_length = body[offset]
        if label_length > _MAX_LABEL_BYTES:
            return b""
        offset += 1 + label_length
        if label_length == 0:  # The empty label ends the name.
            question_end = offset + _TYPE_AND_CLASS.size
            return body[:question_end] if question_end <= len(body) else b""
    return b""


def _is_edns_record(data: bytes) -> bool:
    if len(data) < _OPT_RECORD.size:
        return False
    name_length, record_type, data_length = _OPT_RECORD.unpack_from(data)
    return bool(name_length == 0 and record_type == OPT and data_length == len(data) - _OPT_RECORD.size)


class QueryLimit:
    """A token bucket for the queries of one network."""

    def __init__(self, network: str, clock: Callable[[], float] = time.monotonic) -> None:
        self._network = network
        self._clock = clock
        self._tokens = float(MAX_QUERY_BURST)
        self._filled_at = clock()
        self._next_warning = self._filled_at

    def charge(self, reply: bytes, cost: float = 1.0) -> None:
        """Charge for the work of parsing a reply. Each full 256 bytes cost as much as one more query."""
        self._tokens -= len(reply) // 256 * cost

    def allows_query(self, cost: float = 1.0) -> bool:
        """Count a DNS query against the network's rate limit, and return whether it is allowed."""
        now = self._clock()
        self._tokens = min(MAX_QUERY_BURST, self._tokens + (now - self._filled_at) * MAX_QUERY_RATE)
        self._filled_at = now
        if self._tokens >= cost:
            self._tokens -= cost
            return True
        if now >= self._next_warning:
            self._next_warning = now + WARNING_INTERVAL
            LOG.warning(
                (
                    "The VMs of %s send more than %d DNS queries per second, so the DNS relay refuses some "
                    "queries. Find the VM that sends the queries, or give the network its own resolver."
                ),
                self._network,
                MAX_QUERY_RATE,
            )
        return False
