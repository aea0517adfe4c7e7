"""Send packets through NAT that are too large for the inside network, and check what the sender learns."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.installed.sockets import accept, connect, listen, open_socket
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.path_mtu import check_sender_learns_mtu, learned
from tests.support.traffic.pings import ping, pings, until_pinged

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: narrow
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, mtu: 1400}
  app: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [web, app]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: floating, 198.51.100.12: wide}
    forwards:
      - {port: 500, protocol: udp, to: "served:5000"}
      - {port: 501, protocol: udp, to: ["served:5000", "served:5000"]}
      - {port: 80, to: "served:8080"}
acls:
  services:
    - {direction: in, action: allow, protocol: udp, ports: 5000}
    - {direction: in, action: allow, protocol: tcp, ports: 8080}
    - {direction: out, action: allow, protocol: udp}
nodes:
  br-edge: {kind: bridge}
  br-web: {kind: bridge}
  wan-out: {kind: uplink, bridge: br-edge, interface: wan-out, network: wan}
  floating: {kind: namespace, bridge: br-edge, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  served:
    {kind: namespace, bridge: br-web, interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: services}}}
  wide: {kind: namespace, bridge: br-web, interfaces: {eth0: {network: app, ip: 10.2.0.11/24}}}
links: [{ends: [br-edge, br-web]}]
"""
NAMESPACES = Path("/run/netns")
ISP, NAT, FLOATING, WIDE = (f"198.51.100.{number}" for number in (1, 10, 11, 12))


@pytest.fixture(scope="module")
def applied(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("narrow") / "narrow.yaml"
    file.write_text(TOPOLOGY)
    with outsider("isp", "wan-out", f"{ISP}/24"):
        shared.apply(file)
        until_pinged("floating", ISP, "the site's router is resolved")
        yield shared
        shared.cli("destroy", "narrow", "--yes")


@pytest.fixture(autouse=True)
def forget_mtus(applied: Stack) -> None:
    for sender in ("isp", "wide"):
        inside("ip", "route", "flush", "cache", namespace=sender)


@pytest.mark.parametrize("size", [1401, 3000], ids=["whole", "fragments"])
@pytest.mark.parametrize("sender", ["isp", "wide"], ids=["outside", "hairpin"])
@pytest.mark.parametrize(
    ("address", "port", "receiver"),
    [(FLOATING, 5000, "floating"), (NAT, 500, "served"), (NAT, 501, "served")],
)
def test_a_sender_learns_the_mtu(sender: str, address: str, port: int, receiver: str, size: int) -> None:
    check_sender_learns_mtu(NAMESPACES / sender, (address, port), NAMESPACES / receiver, size, 1400)


def test_a_server_learns_the_mtu_of_a_client_behind_source_nat() -> None:
    with (
        open_socket(NAMESPACES / "isp", socket.SOCK_DGRAM) as server,
        open_socket(NAMESPACES / "served", socket.SOCK_DGRAM) as client,
    ):
        server.bind(("", 53))
        client.sendto(b"question", (ISP, 53))
        server.connect(server.recvfrom(100)[1])
        server.send(bytes(1472))
        with pytest.raises(OSError, match="Message too long"):
            server.recv(100)
        server.send(bytes(1472))
        assert client.recv(2000) == bytes(1472)


def test_tcp_continues_with_smaller_segments() -> None:
    inside("ip", "route", "replace", "default", "via", "10.1.0.1", "advmss", "1460", namespace="served")
    data = bytes(range(250)) * 400
    with (
        listen(NAMESPACES / "served", "", 8080) as listener,
        connect(NAMESPACES / "isp", NAT, 80) as client,
        accept(listener) as server,
        server.makefile("rb") as stream,
        ThreadPoolExecutor() as threads,
    ):
        received = threads.submit(stream.read, len(data))
        client.sendall(data)
        assert received.result() == data
    assert learned("isp", NAT) == 1400


def test_ping_and_trace_agree(applied: Stack) -> None:
    def trace(address: str, size: int, code: int = 0) -> str:
        arguments = "wan-out", address, "--packet", f"ip_src={ISP}", "--size", str(size)
        return str(applied.json("trace", *arguments, code=code)["sentence"])

    for address, size in ((FLOATING, 1400), (WIDE, 1500)):
        assert pings("isp", address, "-M", "do", "-s", str(size - 28))
        assert trace(address, size).endswith("would carry a reply")
    output = ping("isp", FLOATING, "-M", "do", "-s", "1373")
    assert f"From {FLOATING} " in output and "mtu = 1400" in output
    sentence = trace(FLOATING, 1401, code=2)
    assert sentence.startswith("the packet is too large: network web")
    assert sentence.endswith("1400 bytes, so the gateway sends an ICMP error to the sender behind wan-out")
    assert applied.json("verify", "narrow")["differences"] == []
