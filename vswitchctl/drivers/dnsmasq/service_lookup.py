"""Look up a name at the DNS service of a network, as one of its endpoints would."""

from concurrent.futures import ThreadPoolExecutor
from typing import Final

import dns.exception
import dns.message
import dns.query
import dns.rcode

from vswitchctl.drivers.dnsmasq.dns_answers import read_answers
from vswitchctl.drivers.netns import enter
from vswitchctl.errors import Unreachable
from vswitchctl.runtime.time_scale import scaled

TIMEOUT: Final = scaled(8.0)


def look_up(namespace: str, server: str, name: str, version: int) -> tuple[str, list[str]]:
    """Return the response code, such as NXDOMAIN, and the addresses. Raises Unreachable or UserError.

    Without a `namespace`, the query comes from the host itself.
    """
    query = dns.message.make_query(name, "A" if version == 4 else "AAAA")

    def ask() -> dns.message.Message:
        if namespace:
            enter(namespace)
        return dns.query.udp_with_fallback(query, server, TIMEOUT)[0]

    try:
        with ThreadPoolExecutor(1) as thread:  # A new thread keeps the caller's namespace unchanged.
            reply = thread.submit(ask).result()
        answers = read_answers(name, reply.to_wire(max_size=65535, want_shuffle=False))
    except (dns.exception.DNSException, OSError) as error:
        raise Unreachable(
            f"the DNS service did not answer the query for {name}", "to check it, run: vswitchctl status"
        ) from error
    return dns.rcode.to_text(reply.rcode()), [value for value, _ in answers if not value.endswith(".")]
