"""A `host-port` node lets the host reach endpoints with TCP, and keeps the endpoints out of the host."""

from __future__ import annotations

import socket
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.installed.sockets import accept, connect, listen, open_socket
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

HOST, WEB1 = Path("/proc/self/ns/net"), Path("/run/netns/web1")
TOPOLOGY = """
name: t
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: {resolvers: []}}
routers: {r1: {networks: [web]}}
nodes:
  br-a: {kind: bridge}
  host:
    {kind: host-port, bridge: br-a, interfaces: {host0: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"]}}}
  web1:
    {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}}
"""
OPEN = (
    TOPOLOGY.replace("host0: {", "host0: {acls: all, ")
    + "acls: {all: [{direction: in, action: allow}, {direction: out, action: allow}]}\n"
)


@pytest.fixture
def apply(stack, tmp_path):
    def apply_text(text, command="apply"):
        (tmp_path / "t.yaml").write_text(text)
        return stack.call(command, str(tmp_path / "t.yaml"), *(["--yes"] if command == "apply" else []))

    return apply_text


@contextmanager
def host_device(address):
    run("ip", "link", "add", "mgmt0", "up", "type", "veth", "peer", "name", "mgmt1")
    try:
        run("ip", "address", "add", address, "dev", "mgmt0")
        yield
    finally:
        run("ip", "link", "delete", "mgmt0")


def assert_tcp_works(client, server, address):
    with listen(server, address, 8000) as listener, connect(client, address, 8000) as connection:
        connection.sendall(b"x" * 5000)
        with accept(listener) as accepted:
            assert accepted.recv(5000, socket.MSG_WAITALL)


@pytest.mark.ci
def test_the_host_reaches_an_endpoint_and_is_not_reached(stack, apply):
    assert apply(TOPOLOGY).returncode == 0
    assert_tcp_works(HOST, WEB1, "10.1.0.11")
    run("ping", "-c1", "-w20", "fd00:1::11")
    assert "10.1.0.11" in run("busybox", "nslookup", "-type=a", "web1.web.internal", "10.1.0.1")
    with listen(HOST, "0.0.0.0", 8001), pytest.raises(TimeoutError):
        connect(WEB1, "10.1.0.9", 8001, 2).close()
    assert "default" not in run("ip", "-6", "route"), "the network's router advertisements are ignored"
    assert apply(TOPOLOGY, "plan").stdout == "Plan: 0 to add, 0 to change, 0 to remove\n"
    stack.cli("verify", "t")
    assert not [finding for finding in stack.json("doctor") if "host0" in finding["found"]]

    run("ip", "address", "delete", "10.1.0.9/24", "dev", "host0")
    until(lambda: "10.1.0.9/24" in run("ip", "address", "show", "host0"), "the address is restored")
    stack.cli("destroy", "t", "--yes")
    assert "host0" not in run("ip", "link")


def test_an_open_acl_exposes_no_other_address_of_the_host(apply):
    assert apply(OPEN).returncode == 0
    assert_tcp_works(WEB1, HOST, "10.1.0.9")
    with host_device("192.0.2.1/24"), open_socket(HOST, socket.SOCK_DGRAM) as server:
        server.bind(("0.0.0.0", 8002))
        run("ip", "-n", "web1", "route", "add", "192.0.2.0/24", "via", "10.1.0.9")
        with open_socket(WEB1, socket.SOCK_DGRAM) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            for address in ("192.0.2.1", "10.1.0.255", "10.1.0.9"):
                client.sendto(address.encode(), (address, 8002))
        assert server.recv(100) == b"10.1.0.9"


def test_a_subnet_that_the_host_uses_gets_no_port(apply):
    with host_device("10.1.0.200/16"):
        refused = apply(TOPOLOGY)
        assert "its device 'mgmt0' already has the address 10.1.0.200/16" in " ".join(refused.stderr.split())
        assert "host0" not in run("ip", "link")


def test_the_port_yields_to_an_address_that_the_host_gets_later(apply):
    assert apply(TOPOLOGY).returncode == 0
    with host_device("10.1.0.200/24"):
        until(lambda: "host0" not in run("ip", "link"), "the port is withdrawn", 20)
    until(lambda: "host0" in run("ip", "link"), "the port is back", 20)


def test_two_topologies_cannot_give_the_host_the_same_subnet(apply):
    assert apply(TOPOLOGY).returncode == 0
    second = TOPOLOGY.replace("name: t", "name: u")
    for name in ("br-a", "host0", "web1"):
        second = second.replace(name, f"{name}u")
    refused = apply(second)
    assert refused.returncode == 1
    assert "already uses the route to the subnet 10.1.0.0/24" in " ".join(refused.stderr.split())
