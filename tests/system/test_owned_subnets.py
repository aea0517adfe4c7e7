"""The subnets behind an interface with real packets, whose answers `trace` and `verify` must share."""

import socket
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.frames import socket_in
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

SITE = """\
name: os
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: {resolvers: []}}
  db: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
  wan: {subnets: [198.51.100.0/24, "2001:db8:f::/64"], gateway: [198.51.100.2, "2001:db8:f::2"]}
routers:
  edge: {networks: [web, db], outside: wan, nat: 198.51.100.10,
    routes: [{to: default, via: 198.51.100.1}, {to: "::/0", via: "2001:db8:f::1"}]}
nodes:
  os-br: {kind: bridge}
  os-wan: {kind: uplink, bridge: os-br, interface: os-wan, network: wan}
  os-office: {kind: namespace, bridge: os-br, interfaces: {eth0: {network: web,
    ip: [10.1.0.7/24, "fd00:1::7/64"], subnets: [192.168.7.0/24, "2001:db8:7::/56"]}}}
  os-peer: {kind: namespace, bridge: os-br, interfaces: {eth0: {network: web,
    ip: [10.1.0.8/24, "fd00:1::8/64"]}}}
  os-db: {kind: namespace, bridge: os-br, interfaces: {eth0: {network: db, acls: db,
    ip: [10.2.0.9/24, "fd00:2::9/64"]}}}
acls:
  db:
    - {direction: in, action: deny, protocol: tcp, ports: 21, from: {interface: "os-office:eth0"}}
    - {direction: in, action: allow, protocol: tcp, ports: 22, from: outside}
    - {direction: in, action: allow, protocol: tcp, ports: 23, from: {network: web}}
    - {direction: in, action: allow, protocol: tcp, ports: 21}
"""
PORTS = [21, 22, 23]
BY_VERSION = (
    ("192.168.7.5", "10.1.0.1", "10.1.0.8", "10.2.0.9", "198.51.100.1"),
    ("2001:db8:7:1::5", "fd00:1::1", "fd00:1::8", "fd00:2::9", "2001:db8:f::1"),
)
QUERY = b"\0\1\1\0\0\1" + bytes(6) + b"\7os-peer\3web\10internal\0\0\1\0\1"


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def open_ports(client: str, server: str, address: str, source: str = "") -> list[int]:
    found = []
    for port in PORTS:
        with (
            socket_in(server, family_of(address), socket.SOCK_STREAM) as listener,
            socket_in(client, family_of(address), socket.SOCK_STREAM) as attempt,
        ):
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("", port))
            listener.listen()
            attempt.bind((source, 0))
            attempt.settimeout(0.5)
            if attempt.connect_ex((address, port)) == 0:
                found.append(port)
    return found


def expect(ports: list[int], *way: str) -> None:
    until(lambda: open_ports(*way) == ports, f"exactly the ports {ports} are open for {way}")


def resolves(source: str, server: str) -> bool:
    with socket_in("os-office", family_of(server), socket.SOCK_DGRAM) as client, suppress(TimeoutError):
        client.settimeout(1)
        client.bind((source, 0))
        client.sendto(QUERY, (server, 53))
        return client.recv(512).endswith(socket.inet_aton("10.1.0.8"))
    return False


@pytest.mark.ci
def test_the_machines_behind_an_interface_count_as_that_interface(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "os.yaml"
    file.write_text(SITE)
    with outsider("os-isp", "os-wan", "198.51.100.1/24"):
        inside("ip", "address", "add", "2001:db8:f::1/64", "dev", "eth0", "nodad", namespace="os-isp")
        inside("ip", "route", "add", "2001:db8:7::/56", "via", "2001:db8:f::2", namespace="os-isp")
        stack.apply(file)
        until_addressed("os-office", "os-peer", "os-db")
        for machine, gateway, peer, db, isp in BY_VERSION:
            inside("ip", "address", "add", machine, "dev", "lo", namespace="os-office")
            expect([23], "os-office", "os-db", db, machine)
            expect(PORTS, "os-db", "os-office", machine)
            expect(PORTS, "os-peer", "os-office", machine)
            expect(PORTS, "os-office", "os-isp", isp, machine)
            until(lambda machine=machine, gateway=gateway: resolves(machine, gateway), "DNS answers")
            assert "acl db rule 3" in stack.cli("trace", machine, db, "--tcp", "23")
            assert "acl db rule 1" in stack.cli("trace", machine, db, "--tcp", "21", code=2)
            assert f"if {machine} answers" in stack.cli("trace", peer, machine, "--tcp", "23")
            stack.cli("trace", machine, gateway, "--udp", "53")
            inside("ip", "address", "add", machine, "dev", "lo", namespace="os-peer")
            assert open_ports("os-peer", "os-db", db, machine) == []
        expect(PORTS, "os-isp", "os-office", "2001:db8:7:1::5")
        stack.cli("verify")

        file.write_text(SITE.replace(', subnets: [192.168.7.0/24, "2001:db8:7::/56"]', ""))
        stack.apply(file)
        assert open_ports("os-office", "os-db", "10.2.0.9", "192.168.7.5") == []
        file.write_text(SITE)
        plan = " ".join(stack.call("plan", str(file)).stdout.split())
        assert "'outside' no longer matches 192.168.7.0/24, 2001:db8:7::/56 in rule 2 of ACL 'db'" in plan
