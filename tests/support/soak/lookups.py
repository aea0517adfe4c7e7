"""Asks the DNS services of the lab for the records of the documents."""

import socket
from collections.abc import Iterator, Sequence

import dns.exception
import dns.message
import dns.query

from tests.support.soak.documents import assigned_addresses, prefix, records_of
from tests.support.soak.endpoints import Endpoint
from tests.support.soak.packets import REPLY_TIMEOUT, namespace_of
from tests.support.soak.site import Site
from tests.support.soak.sockets import open_socket


def wrong_lookups(site: Site, endpoints: Sequence[Endpoint]) -> Iterator[str]:
    """Describe each record that a namespace should resolve, but for which it gets other IPv4 addresses."""
    for client in endpoints:
        networks = client.document["networks"]
        if client.vm or not client.ip or not networks[client.network].get("dhcp"):
            continue
        routed = (router["networks"] for router in client.document["routers"].values())
        neighbours = next((names for names in routed if client.network in names), ())
        server = f"{prefix(networks[client.network])}.{1 if neighbours else 254}"
        for network in neighbours or [client.network]:
            for name, targets in records_of(networks[network]).items():
                asked = f"{name.replace('*', 'some.name')}.{network}.internal"
                found = _look_up(site, client, server, asked)
                expected = _expected_addresses(client.document, endpoints, targets)
                site.journal.count("checks", "lookups")
                if found != expected:
                    yield f"{client} resolves {asked} to {found} instead of {expected}"


def _expected_addresses(document: dict, endpoints: Sequence[Endpoint], targets: Sequence[str]) -> set[str]:
    addresses = set()
    for target in targets:
        present = [end.ip for end in endpoints if end.document is document and end.is_called(target)]
        if target.startswith("pool/"):
            addresses.update(present or assigned_addresses(document).get(target.removeprefix("pool/"), ()))
        else:
            addresses.update(present or [target])
    return addresses


def _look_up(site: Site, client: Endpoint, server: str, name: str) -> set[str] | None:
    with open_socket(namespace_of(site, client), socket.SOCK_DGRAM) as sender:
        try:
            reply = dns.query.udp(dns.message.make_query(name, "A"), server, REPLY_TIMEOUT, sock=sender)
        except dns.exception.Timeout, OSError:
            return None
    return {item.address for answer in reply.answer for item in answer}
