"""An endpoint resolves a name even if the first resolver fails, refuses, is slow or is silent."""

import socket
import socketserver
import struct
import threading
import time
from contextlib import ExitStack

import pytest

from tests.support.scenarios.dhcp import answer
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.drivers.dnsmasq.dns_resolvers import host_resolvers

SERVICE = "10.1.0.254"
FIRST, SECOND = RESOLVERS = ("127.0.0.11", "127.0.0.12")
CODES = {"servfail": 2, "nxdomain": 3, "notimp": 4, "refused": 5}
ROOT = {"behaviours": "good-good"}
"""What the resolvers do with a query for the root zone."""
TOPOLOGY = f"""
name: failover
networks:
  web: {{subnets: 10.1.0.0/24, dhcp: {{resolvers: [{FIRST}, {SECOND}]}}}}
nodes:
  br-a: {{kind: bridge}}
  client: {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: web, ip: 10.1.0.11/24}}}}}}
"""


def reply_of(resolver: str, query: bytes) -> bytes | None:
    """Reply as the queried name demands: 'slow-good.example' makes the first resolver slow."""
    behaviours = query[13 : 13 + query[12]].decode() or ROOT["behaviours"]
    behaviour = behaviours.split("-")[RESOLVERS.index(resolver)]
    if behaviour == "silent":
        return None
    time.sleep(3 if behaviour == "slow" else 0)
    has_record = behaviour in ("good", "slow")
    flags = 0x8100 | (behaviour != "referral") << 7 | CODES.get(behaviour, 0)
    record = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(resolver)
    question = query[12 : query.index(0, 12) + 5]
    return query[:2] + struct.pack("!5H", flags, 1, has_record, 0, 0) + question + record * has_record


class Udp(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, server = self.request
        if reply := reply_of(self.server.server_address[0], query):
            server.sendto(reply, self.client_address)


class Tcp(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while length := self.rfile.read(2):
            if reply := reply_of(self.server.server_address[0], self.rfile.read(int.from_bytes(length))):
                self.wfile.write(len(reply).to_bytes(2) + reply)


@pytest.fixture(scope="module")
def network(shared, tmp_path_factory):
    with ExitStack() as cleanup:
        for address in RESOLVERS:
            for kind, handler in (
                (socketserver.ThreadingUDPServer, Udp),
                (socketserver.ThreadingTCPServer, Tcp),
            ):
                server = cleanup.enter_context(kind((address, 53), handler))
                threading.Thread(target=server.serve_forever).start()
                cleanup.callback(server.shutdown)
        file = tmp_path_factory.mktemp("failover") / "failover.yaml"
        file.write_text(TOPOLOGY)
        shared.apply(file)
        until(lambda: "NXDOMAIN" in answer("client", "nxdomain-nxdomain.example", SERVICE), "the relay runs")
        yield


def resolve(behaviours: str, transport: int = socket.SOCK_DGRAM) -> str | int:
    """Return the address of the resolver whose record arrives, or the response code of an error."""
    name = bytes([len(behaviours)]) + behaviours.encode() + b"\7example\0"
    query = struct.pack("!6H", 7, 0x100, 1, 0, 0, 0) + name + b"\0\1\0\1"
    prefix = len(query).to_bytes(2) if transport == socket.SOCK_STREAM else b""
    with socket_in("client", socket.AF_INET, transport) as client:
        client.settimeout(20)
        client.connect((SERVICE, 53))
        client.sendall(prefix + query)
        reply = client.recv(4096)[len(prefix) :]
    return reply[3] & 15 or socket.inet_ntoa(reply[-4:])


@pytest.mark.parametrize("transport", [socket.SOCK_DGRAM, socket.SOCK_STREAM], ids=["udp", "tcp"])
def test_the_endpoint_gets_the_reply_that_the_host_would_get(network, transport) -> None:
    expected = {
        **{f"{failure}-good": SECOND for failure in ("servfail", "refused", "notimp", "referral")},
        "good-good": FIRST,
        "nxdomain-good": CODES["nxdomain"],
        "refused-nxdomain": CODES["nxdomain"],
        "servfail-servfail": CODES["servfail"],
        "silent-good": SECOND,
        "slow-nxdomain": FIRST,
        "slow-refused": FIRST,
    }
    assert {behaviours: resolve(behaviours, transport) for behaviours in expected} == expected


@pytest.mark.alone
def test_a_silent_resolver_delays_only_the_first_query(network) -> None:
    assert resolve("silent-nxdomain") == CODES["nxdomain"]
    started = time.monotonic()
    assert (resolve("silent-good"), resolve("silent-nxdomain-again")) == (SECOND, CODES["nxdomain"])
    assert time.monotonic() - started < 1
    assert resolve("good-nxdomain") == FIRST


def test_resolv_conf_is_read_as_the_c_library_reads_it(tmp_path) -> None:
    file = tmp_path / "resolv.conf"
    assert host_resolvers(file) == ["127.0.0.1"]
    file.write_text("#nameserver 192.0.2.9\nnameserver dns.example\nnameserver\tfe80::1%eth0 # router\r\n")
    assert host_resolvers(file) == ["fe80::1%eth0"]


@pytest.mark.parametrize("failure", ["silent", "servfail"])
def test_status_reports_resolvers_that_answer_nothing(network, shared, monkeypatch, failure) -> None:
    def is_reported():
        return "its resolvers do not answer" in shared.call("status").stdout

    both = f"{failure}-{failure}"
    assert resolve("good-good") == FIRST
    assert resolve("servfail-servfail") == CODES["servfail"]
    assert not is_reported(), "one broken name is not the resolvers' fault"
    assert resolve(f"good-good-{failure}") == FIRST
    monkeypatch.setitem(ROOT, "behaviours", both)
    assert resolve(both) == CODES["servfail"]
    until(is_reported, "status reports the resolvers")
    monkeypatch.undo()
    until(lambda: not is_reported(), "the report ends without a further lookup")
