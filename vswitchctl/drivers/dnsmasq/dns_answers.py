"""Read the addresses and aliases of one name from a DNS reply."""

from collections.abc import Iterator
from typing import Final

import dns.exception
import dns.message
import dns.name
import dns.rrset
from dns.rdataclass import IN
from dns.rdatatype import AAAA, CNAME, SRV, A

from vswitchctl.model.state.dns_rules import is_host_name

MAX_CHAIN: Final = 16
"""The relay follows at most this many CNAME records."""


def read_answers(name: str, reply: bytes) -> Iterator[tuple[str, int]]:
    """Yield (alias with a final dot, TTL) along the CNAME chain of a name, and then (address, TTL).

    The targets of SRV records count as aliases too. All other records are ignored, because a server can put
    anything into a reply.
    """
    try:
        message = dns.message.from_wire(reply)
    except dns.exception.DNSException, ValueError:
        return
    owner = dns.name.from_text(name)
    for _ in range(MAX_CHAIN):
        aliases = message.get_rrset(message.answer, owner, IN, CNAME)
        if not aliases:
            break
        owner = aliases[0].target
        text = owner.to_text().lower()
        if is_host_name(text.removesuffix(".")):
            yield text, aliases.ttl
    yield from _read_addresses(message, message.answer, owner)
    services = message.get_rrset(message.answer, owner, IN, SRV)
    if not services:
        return
    for service in services:
        text = service.target.to_text().lower()
        if is_host_name(text.removesuffix(".")):
            yield text, services.ttl
            # A client need not ask for the addresses that the server has added (RFC 2782).
            yield from _read_addresses(message, message.additional, service.target)


def _read_addresses(
    message: dns.message.Message, section: list[dns.rrset.RRset], owner: dns.name.Name
) -> Iterator[tuple[str, int]]:
    for record_type in (A, AAAA):
        records = message.get_rrset(section, owner, IN, record_type)
        if records:
            yield from ((record.address, records.ttl) for record in records)
