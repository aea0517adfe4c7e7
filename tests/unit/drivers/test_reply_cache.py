"""The relay's cache gives a client only what the resolver would have given it."""

import dns.edns
import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from vswitchctl.drivers.dnsmasq.dns_records import read_name, read_records
from vswitchctl.drivers.dnsmasq.reply_cache import MAX_REPLIES, ReplyCache


def exchange(name="a.test", **options):
    query = dns.message.make_query(name, "A", **options)
    reply = dns.message.make_response(query, recursion_available=True)
    reply.answer.append(dns.rrset.from_text(f"{name}.", 300, "IN", "CNAME", "b.test."))
    reply.answer.append(dns.rrset.from_text("b.test.", 60, "IN", "A", "192.0.2.1"))
    return query, reply


def test_a_reply_ages_and_gets_the_identifier_and_the_letters_of_each_query():
    now = 0.0
    cache = ReplyCache(lambda: now)
    query, reply = exchange(use_edns=0)
    reply.use_edns(0, options=[dns.edns.GenericOption(10, bytes(16))])
    cache.add(query.to_wire(), reply.to_wire())
    now = 9.5
    second, _ = exchange("A.Test", use_edns=0)
    found = dns.message.from_wire(cache.find(second.to_wire()))
    assert (found.id, str(found.question[0].name), found.edns) == (second.id, "A.Test.", 0)
    assert [records.ttl for records in found.answer] == [290, 50] and not found.options
    for other in ({}, {"want_dnssec": True}, {"use_edns": 0, "payload": 512}):
        assert cache.find(exchange(**other)[0].to_wire()) is None
    now = 59.0
    assert cache.find(query.to_wire()) is None


def test_failures_and_partial_replies_are_not_kept():
    query, failed = exchange()
    failed.set_rcode(dns.rcode.SERVFAIL)
    _, truncated = exchange()
    truncated.flags |= dns.flags.TC
    cache = ReplyCache()
    for reply in (failed, truncated, exchange("c.test")[1], dns.message.make_response(query, True)):
        cache.add(query.to_wire(), reply.to_wire())
        assert cache.find(query.to_wire()) is None


def test_the_cache_is_bounded_and_forgets_another_origin():
    query, reply = (message.to_wire() for message in exchange("0000.test"))
    cache = ReplyCache()
    for number in range(MAX_REPLIES + 1):
        name = b"\4%04d" % number
        cache.add(query.replace(b"\0040000", name), reply.replace(b"\0040000", name))
    second = query.replace(b"\0040000", b"\0040001")
    assert cache.find(query) is None and cache.find(second)
    cache.follow("another tenant")
    assert cache.find(second) is None


def test_a_malformed_message_is_an_error():
    wire = exchange()[1].to_wire()
    for length in range(len(wire) - 4):
        with pytest.raises(ValueError, match="cut short"):
            read_records(wire[:length])
    with pytest.raises(ValueError, match="no end"):
        read_name(b"\xc0\x00", 0)
