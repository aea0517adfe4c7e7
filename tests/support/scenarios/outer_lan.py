"""Checks a NAT router against the other systems on its outside LAN, with real packets.

The site's router forwards nothing, so only packets that take the direct path arrive.
"""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.frames import octets, packet_socket
from tests.support.traffic.pings import pings, until_pinged
from vswitchctl.model.document.derived_macs import gateway_mac

DESK, PUBLIC, FLOATING = "198.51.100.50", "198.51.100.60", "198.51.100.20"
GATEWAY_MAC = gateway_mac("outer", "wan")

TOPOLOGY = """\
name: outer
tenants: [red, site]
networks:
  web: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {tenant: site, subnets: [198.51.100.0/22], gateway: 198.51.100.2}
routers:
  red:
    tenant: red
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10-198.51.100.11
    floating: {198.51.100.20: inner}
    forwards: [{address: 198.51.100.30, port: 80, to: inner}]
nodes:
  br-outer: {kind: bridge}
  outer-up: {kind: uplink, interface: outer-up, network: wan, bridge: br-outer}
  inner: {kind: namespace, tenant: red, bridge: br-outer, interfaces: {eth0: {network: web, ip: 10.1.0.5/24}}}
  public:
    kind: namespace
    tenant: site
    bridge: br-outer
    interfaces: {eth0: {network: wan, ip: 198.51.100.60/22}}
"""
ADDRESSES = frozenset(f"198.51.100.{number}" for number in (2, 10, 11, 20, 30))


@pytest.fixture
def outer_lan(stack: Stack) -> Iterator[Stack]:
    """Create a LAN with the site's router, which is also its switch, and the undeclared system `desk`."""
    with outsider("isp", "outer-up", "198.51.100.1/22"):
        run("ip", "netns", "add", "desk")
        try:
            commands = f"""
                ip address flush dev eth0
                ip link add lan up address 02:00:00:00:01:01 type bridge
                ip link add desk up master lan type veth peer name eth0 netns desk
                ip link set eth0 master lan
                ip address add 198.51.100.1/22 dev lan
                sysctl -qw net.ipv4.ip_forward=0
                ip -n desk address add {DESK}/22 dev eth0
                ip -n desk link set eth0 up
            """
            inside("sh", "-ec", commands, namespace="isp")
            yield stack
            stack.cli("destroy", "outer", "--yes")
        finally:
            run("ip", "netns", "del", "desk")


def apply_text(stack: Stack, folder: Path, text: str = TOPOLOGY) -> None:
    file = folder / "outer.yaml"
    file.write_text(text)
    stack.apply(file)


def arp_requests(listener: socket.socket) -> Iterator[tuple[str, str]]:
    """Yield the sender address and the target address of each ARP request from the gateway."""
    while True:
        frame = listener.recv(2000)
        if frame[12:14] == b"\x08\x06" and frame[20:28] == b"\0\1" + octets(GATEWAY_MAC):
            yield socket.inet_ntoa(frame[28:32]), socket.inet_ntoa(frame[38:42])


@contextlib.contextmanager
def announcing(*addresses: str) -> Iterator[None]:
    """Wait after the block until `desk` has received both gratuitous ARPs for exactly these addresses."""
    with packet_socket("desk", "eth0") as listener:
        yield
        announced = (sender for sender, target in arp_requests(listener) if sender == target)
        assert sorted(next(announced) for _ in addresses * 2) == sorted(addresses * 2)


def check_announcements_and_direct_delivery(stack: Stack, folder: Path) -> None:
    """Apply the topology, and reach a declared and an undeclared neighbour, also after a change of MAC."""
    inside(
        "ip",
        "neigh",
        "add",
        FLOATING,
        "lladdr",
        "02:00:00:00:09:09",
        "dev",
        "eth0",
        "nud",
        "stale",
        namespace="desk",
    )
    with announcing(*ADDRESSES):
        apply_text(stack, folder)
    assert GATEWAY_MAC in inside("ip", "neigh", "show", FLOATING, namespace="desk")
    assert pings("inner", PUBLIC)
    until_pinged("inner", DESK, "the router has resolved the neighbour")
    assert pings("desk", FLOATING)
    inside("sysctl", "-qw", "net.ipv4.conf.eth0.arp_notify=1", namespace="desk")
    inside("ip", "link", "set", "eth0", "address", "02:00:00:00:05:05", namespace="desk")
    until_pinged("inner", DESK, "the router uses the neighbour's new MAC address")
