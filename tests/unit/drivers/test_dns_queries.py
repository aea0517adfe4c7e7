"""The checks and the rate limit of the DNS relay."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.drivers.dnsmasq import dns_queries
from vswitchctl.drivers.dnsmasq.dns_queries import FORMERR, REFUSED, QueryLimit

QUESTION = b"\1a\0\0\1\0\1"
EDNS = struct.pack("!BHHIH", 0, 41, 1232, 0, 0)


@pytest.mark.parametrize(
    ("counts", "body", "code"),
    [
        ((1, 0, 0, 0), QUESTION, None),
        ((1, 0, 0, 1), QUESTION + EDNS, None),
        ((0, 0, 0, 0), b"", FORMERR),
        ((2, 0, 0, 0), QUESTION * 2, FORMERR),
        ((1, 0, 0, 0), QUESTION[:-1], FORMERR),
        ((1, 0, 0, 0), b"\xc0\0\0\1\0\1", FORMERR),
        ((1, 0, 0, 0), b"\1a" * 128 + QUESTION, FORMERR),
        ((1, 0, 0, 0), QUESTION + b"more", REFUSED),
        ((1, 0, 0, 1), QUESTION + EDNS + b"more", REFUSED),
        ((1, 0, 0, 2), QUESTION + EDNS * 2, REFUSED),
        ((1, 0, 1, 0), QUESTION + EDNS, REFUSED),
    ],
)
def test_a_query_has_one_question_and_at_most_an_edns_record(
    counts: tuple[int, ...], body: bytes, code: int | None
) -> None:
    assert dns_queries.refusal_code(struct.pack("!6H", 1, 0x0100, *counts) + body) == code


@given(st.binary(max_size=60))
def test_any_request_gets_a_reply_that_is_no_request_and_no_longer(body: bytes) -> None:
    request = struct.pack("!6H", 1, 0, 1, 0, 0, 0) + body
    reply = dns_queries.error_reply(request, dns_queries.refusal_code(request) or REFUSED)
    assert len(reply) <= len(request) and not dns_queries.is_request(reply)


def test_the_limit_refills_and_warns_once_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    now = 0.0
    limit = QueryLimit("site/networks/web", lambda: now)
    allowed = []
    for now in (0.0, 1.0, 100.0):  # noqa: B007  # The clock reads this variable.
        allowed.append(sum(limit.allows_query() for _ in range(3000)))
    assert allowed == [1000, 200, 1000]
    assert (
        len(caplog.messages) == 2 and "The VMs of site/networks/web send more than 200" in caplog.messages[0]
    )
