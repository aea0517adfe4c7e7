"""A resolver that gives a new address for each lookup, and a client for a network's DNS service."""

import socket
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from ipaddress import ip_network
from itertools import count

import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

RESOLVER = "127.0.53.1"
POOLS = {"A": ip_network("100.64.0.0/16"), "AAAA": ip_network("2001:db8:feed::/112")}
TAKE_POOLS = "; ".join(f"ip route add local {pool} dev lo" for pool in POOLS.values())
"""After these commands, a namespace has every address that the resolver gives."""


class ChangingResolver:
    """Answers each name with an address that it has never given, unless `records` has the name.

    `records` maps a name to lines of a zone file, such as 'a.test. 60 CNAME b.test.'. The word NEW stands for
    a new address, and records for the other IP version are left out.
    """

    def __init__(self):
        self.records = {}
        self.asked = []
        self._numbers = count(1)

    def reply_to(self, wire, max_size):
        query = dns.message.from_wire(wire)
        question = query.question[0]
        name, kind = question.name.to_text().lower(), dns.rdatatype.to_text(question.rdtype)
        self.asked.append(name.removesuffix("."))
        reply = dns.message.make_response(query, recursion_available=True)
        for line in self.records.get(name.removesuffix("."), [f"{name} 1 {kind} NEW"] * (kind in POOLS)):
            owner, ttl, its_kind, value = line.split(maxsplit=3)
            if its_kind in (kind, "CNAME"):
                value = str(POOLS[kind][next(self._numbers)]) if value == "NEW" else value
                reply.answer.append(dns.rrset.from_text(owner, int(ttl), "IN", its_kind, value))
        return reply.to_wire(max_size=max_size, prefer_truncation=True)

    @contextmanager
    def running(self, *namespaces):
        """Listen on the loopback device of each namespace."""
        with ExitStack() as stack:
            for namespace in namespaces:
                for kind, serve in (
                    (socket.SOCK_DGRAM, self._serve_udp),
                    (socket.SOCK_STREAM, self._serve_tcp),
                ):
                    server = stack.enter_context(socket_in(namespace, socket.AF_INET, kind))
                    server.settimeout(None)
                    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    server.bind((RESOLVER, 53))
                    if kind == socket.SOCK_STREAM:
                        server.listen()
                    thread = threading.Thread(target=serve, args=[server])
                    thread.start()
                    stack.callback(thread.join)
                    stack.callback(_stop, server)
            yield self

    def _serve_udp(self, server):
        with suppress(OSError):
            while (received := server.recvfrom(2000))[0]:
                server.sendto(self.reply_to(received[0], 512), received[1])

    def _serve_tcp(self, server):
        with suppress(OSError):
            while True:
                with server.accept()[0] as connection:
                    length = int.from_bytes(connection.recv(2, socket.MSG_WAITALL))
                    reply = self.reply_to(connection.recv(length, socket.MSG_WAITALL), 65535)
                    connection.sendall(len(reply).to_bytes(2) + reply)


def _stop(server):
    with suppress(OSError):
        server.shutdown(socket.SHUT_RDWR)


def query(namespace, service, name, kind="A", *, tcp=False):
    """Return the reply of a DNS service. Like any client, ask again if the service is just starting."""
    request = dns.message.make_query(name, kind)
    transport, send = (socket.SOCK_STREAM, dns.query.tcp) if tcp else (socket.SOCK_DGRAM, dns.query.udp)

    def ask():
        with (
            socket_in(namespace, socket.AF_INET, transport) as client,
            suppress(dns.exception.Timeout, EOFError),
        ):
            client.connect((service, 53))
            client.setblocking(False)
            return [send(request, service, scaled(2), sock=client)]
        return []

    return until(ask, f"the DNS service {service} replies")[0]


def look_up(namespace, service, name, kind="A", *, tcp=False):
    """Return the addresses that an endpoint gets for a name."""
    reply = query(namespace, service, name, kind, tcp=tcp)
    assert reply.rcode() == dns.rcode.NOERROR, reply
    return [record.address for records in reply.answer for record in records if hasattr(record, "address")]


def send_queries(namespace, service, names, *, rate, seconds):
    """Ask for the names in turn without waiting for replies, and return the code of each reply."""
    requests = [dns.message.make_query(name, "A").to_wire()[2:] for name in names]
    total = rate * seconds
    codes = []

    def receive(client):
        with suppress(TimeoutError):
            while len(codes) < total:
                codes.append(client.recv(512)[3] & 15)

    with socket_in(namespace, socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect((service, 53))
        receiver = threading.Thread(target=receive, args=[client])
        receiver.start()
        start = time.monotonic()
        for number in range(total):
            time.sleep(max(0, start + number / rate - time.monotonic()))
            client.send(number.to_bytes(2) + requests[number % len(requests)])
        receiver.join()
    return codes
