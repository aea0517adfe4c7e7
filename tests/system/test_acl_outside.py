"""The peer `outside` with real packets, behind a router whose outer LAN has private addresses."""

import socket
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
name: op
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: 10.1.0.1}
  outside: {subnets: 192.168.1.0/24, gateway: 192.168.1.2}
routers:
  edge: {networks: [web], outside: outside, routes: [{to: default, via: 192.168.1.1}], nat: 192.168.1.10,
    floating: {192.168.1.11: op-server}}
nodes:
  op-br: {kind: bridge}
  op-wan: {kind: uplink, bridge: op-br, interface: op-wan, network: outside}
  op-server: {kind: namespace, bridge: op-br, interfaces: {eth0: {network: web, acls: server,
    ip: [10.1.0.11/24, "fd00:1::11/64"], mac: "02:00:00:00:00:21"}}}
  op-peer: {kind: namespace, bridge: op-br, interfaces: {eth0: {network: web,
    ip: [10.1.0.12/24, "fd00:1::12/64"]}}}
acls:
  server:
    - {direction: in, action: allow, protocol: tcp, ports: [80, 443], from: outside}
    - {direction: in, action: deny, protocol: tcp, ports: 22, from: outside}
    - {direction: in, action: allow, protocol: tcp, ports: [22, 23]}
    - {direction: out, action: reject, protocol: tcp, ports: 22, to: outside}
    - {direction: out, action: allow}
"""
FLOATING = "192.168.1.11"
FAR = "10.7.0.5"
PORTS = (22, 23, 80)


def open_ports(client: str, server: str, address: str, source: str = "") -> list[int]:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    found = []
    for port in PORTS:
        with (
            socket_in(server, family, socket.SOCK_STREAM) as listener,
            socket_in(client, family, socket.SOCK_STREAM) as attempt,
        ):
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("", port))
            listener.listen()
            attempt.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0" if ":" in address else b"")
            attempt.bind((source, 0))
            attempt.settimeout(0.7)
            if attempt.connect_ex((address, port)) == 0:
                found.append(port)
    return found


def test_outside_is_every_address_beyond_the_inside_subnets(stack: Stack, tmp_path: Path) -> None:
    def expect(ports: list[int], *way: str) -> None:
        until(lambda: open_ports(*way) == ports, f"exactly the ports {ports} are open for {way}")

    file = tmp_path / "op.yaml"
    file.write_text(SITE)
    with outsider("op-isp", "op-wan", "192.168.1.1/24"):
        inside("ip", "address", "add", f"{FAR}/32", "dev", "lo", namespace="op-isp")
        stack.apply(file)
        until_addressed("op-server", "op-peer")
        expect([23, 80], "op-isp", "op-server", FLOATING)
        expect([23, 80], "op-isp", "op-server", FLOATING, FAR)
        expect([22, 23], "op-peer", "op-server", "10.1.0.11")
        expect([22, 23], "op-peer", "op-server", "fd00:1::11")
        expect([23], "op-peer", "op-server", "fe80::ff:fe00:21")
        expect([23, 80], "op-server", "op-isp", "192.168.1.1")
        expect([22, 23, 80], "op-server", "op-peer", "10.1.0.12")
        assert stack.json("verify", "op")["differences"] == []

        file.write_text(SITE.replace("networks:\n", "networks:\n  later: {subnets: 10.7.0.0/24}\n"))
        stack.apply(file)
        expect([22, 23], "op-isp", "op-server", FLOATING, FAR)
