"""The DNS relay passes only ordinary queries to the host's resolver, and limits their rate."""

import json
import socket
import socketserver
import struct
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.dhcp import answer
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until

SERVICE = ("10.1.0.254", 53)
RESOLVER = "127.0.0.1"
NXDOMAIN, NOTIMP, REFUSED = 3, 4, 5

EDNS = struct.pack("!BHHIH", 0, 41, 1232, 0, 0)
TSIG = b"\3key\0" + struct.pack("!HHIH", 250, 255, 0, 29) + b"\x0bhmac-sha256\0" + bytes(16)


def message(name: str, kind: int = 1, *, opcode: int = 0, klass: int = 1, additional: bytes = b"") -> bytes:
    """Return a DNS request (RFC 1035 section 4.1)."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    header = struct.pack("!6H", 7, opcode << 11 | (not opcode) << 8, 1, 0, 0, bool(additional))
    return header + labels + struct.pack("!BHH", 0, kind, klass) + additional


def exchange(namespace: str, transport: int, *requests: bytes) -> list[int]:
    """Send the requests through one socket, and return the response code of each reply."""
    codes = []
    with socket_in(namespace, socket.AF_INET, transport) as client:
        client.connect(SERVICE)
        for request in requests:
            if transport == socket.SOCK_STREAM:
                client.sendall(len(request).to_bytes(2) + request)
                reply = client.recv(int.from_bytes(client.recv(2, socket.MSG_WAITALL)), socket.MSG_WAITALL)
            else:
                client.send(request)
                reply = client.recv(4096)
            codes.append(reply[3] & 15)
    return codes


@pytest.fixture(scope="module")
def received(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[bytes]]:
    """Run the host's resolver, which replies NXDOMAIN to everything, and yield the requests that it gets."""
    requests: list[bytes] = []

    def reply_to(request: bytes) -> bytes:
        requests.append(request)
        return request[:2] + bytes([request[2] | 0x80, 0x80 | NXDOMAIN]) + request[4:]

    class Udp(socketserver.DatagramRequestHandler):
        def handle(self) -> None:
            self.wfile.write(reply_to(self.rfile.read()))

    class Tcp(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            while length := self.rfile.read(2):
                self.wfile.write(length + reply_to(self.rfile.read(int.from_bytes(length))))

    class TcpServer(socketserver.ThreadingTCPServer):
        allow_reuse_address = True

    settings = tmp_path_factory.mktemp("resolver") / "resolv.conf"
    settings.write_text(f"nameserver {RESOLVER}\n")
    with ExitStack() as cleanup:
        run("mount", "--bind", str(settings), "/etc/resolv.conf")
        cleanup.callback(run, "umount", "/etc/resolv.conf")
        for server in (socketserver.UDPServer((RESOLVER, 53), Udp), TcpServer((RESOLVER, 53), Tcp)):
            cleanup.enter_context(server)
            threading.Thread(target=server.serve_forever).start()
            cleanup.callback(server.shutdown)
        yield requests


@pytest.fixture(scope="module", autouse=True)
def networks(received: list[bytes], shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> None:
    """Apply the network red, which uses the host's resolvers, and blue, which names its resolver."""
    resolvers = {"red": "host", "blue": RESOLVER}
    topology = {
        "name": "relay",
        "tenants": {name: {} for name in resolvers},
        "networks": {
            name: {"tenant": name, "subnets": ["10.1.0.0/24"], "dhcp": {"resolvers": resolver}}
            for name, resolver in resolvers.items()
        },
        "nodes": {
            "br-a": {"kind": "bridge"},
            **{
                f"{name}1": {
                    "kind": "namespace",
                    "tenant": name,
                    "interfaces": {"eth0": {"network": name, "ip": "10.1.0.11/24"}},
                }
                for name in resolvers
            },
        },
        "links": [{"ends": [f"{name}1:eth0", "br-a"]} for name in resolvers],
    }
    file: Path = tmp_path_factory.mktemp("relay") / "relay.json"
    file.write_text(json.dumps(topology))
    shared.apply(file)
    for name in resolvers:
        until(
            lambda name=name: "NXDOMAIN" in answer(f"{name}1", "ready.example", SERVICE[0]), "the relay runs"
        )


@pytest.mark.ci
@pytest.mark.parametrize("transport", [socket.SOCK_DGRAM, socket.SOCK_STREAM], ids=["udp", "tcp"])
def test_only_ordinary_queries_reach_the_resolver(received: list[bytes], transport: int) -> None:
    padding = EDNS[:-2] + struct.pack("!HHH", 1204, 12, 1200) + bytes(1200)
    forbidden = {
        "update": message("update.example", 6, opcode=5),
        "notify": message("notify.example", 6, opcode=4),
        "axfr": message("axfr.example", 252),
        "ixfr": message("ixfr.example", 251),
        "tkey": message("tkey.example", 249),
        "hesiod": message("hesiod.example", klass=4),
        "signed": message("signed.example", additional=TSIG),
    }
    if transport == socket.SOCK_STREAM:
        forbidden["large"] = message("large.example", additional=padding)
    first, last = (
        message(f"first{transport}.example"),
        message(f"last{transport}.example", 16, additional=EDNS),
    )
    received.clear()
    codes = exchange("red1", transport, first, *forbidden.values(), last)
    assert [name for name in forbidden if any(name.encode() in request for request in received)] == []
    assert (codes[0], codes[-1], len(received)) == (NXDOMAIN, NXDOMAIN, 2)
    assert set(codes[1:-1]) <= {NOTIMP, REFUSED}


def test_private_addresses_are_looked_up_only_at_a_resolver_that_the_file_names(
    received: list[bytes],
) -> None:
    private = [message("9.0.168.192.in-addr.arpa", 12), message("1." + "0." * 29 + "d.f.ip6.arpa", 12)]
    received.clear()
    assert exchange("red1", socket.SOCK_DGRAM, *private) == [NXDOMAIN, NXDOMAIN]
    assert received == []
    exchange("red1", socket.SOCK_DGRAM, message("1.2.3.11.in-addr.arpa", 12))
    exchange("blue1", socket.SOCK_DGRAM, *private)
    assert len(received) == 3


@pytest.mark.alone
def test_a_network_at_its_rate_limit_does_not_affect_another(received: list[bytes], shared: Stack) -> None:
    received.clear()
    flood = [message(f"q{number}.example") for number in range(4000)]
    started = time.monotonic()
    # On a busy machine, a single client that waits for each reply stays below the limit.
    with ThreadPoolExecutor(8) as clients:
        shares = [clients.submit(exchange, "red1", socket.SOCK_DGRAM, *flood[first::8]) for first in range(8)]
    codes = [code for share in shares for code in share.result()]
    allowed = 1000 + 200 * (time.monotonic() - started)
    assert 1000 <= len(received) <= allowed
    assert set(codes) == {NXDOMAIN, REFUSED}
    queries = (message(f"q{number}.example") for number in range(500))
    assert set(exchange("blue1", socket.SOCK_DGRAM, *queries)) == {NXDOMAIN}
    (problem,) = until(lambda: json.loads(shared.call("status", "--json").stdout)["problems"], "reported")
    assert "network red" in problem["reason"] and "refuses queries" in problem["reason"]
