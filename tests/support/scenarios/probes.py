"""A site with two routed networks and an ISP, in which faults are planted around `trace --send`."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.isolation.world import Namespace

SITE = """
name: t
networks:
  front: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  back: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [front, back]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
    forwards: [{port: 8080, to: "db:80"}]
acls:
  db:
    - {direction: in, action: allow, protocol: tcp, ports: [80, 81]}
    - {direction: in, action: allow, protocol: icmp}
    - {direction: in, action: allow, protocol: icmpv6}
    - {direction: out, action: allow}
nodes:
  br: {kind: bridge}
  up: {kind: uplink, interface: to-isp, network: wan, bridge: br}
  web: {kind: namespace, bridge: br,
    interfaces: {eth0: {network: front, ip: [10.1.0.10/24, "fd00:1::10/64"]}}}
  db: {kind: namespace, bridge: br,
    interfaces: {eth0: {network: back, ip: [10.2.0.20/24, "fd00:2::20/64"], acls: db}}}
  audited: {kind: namespace, bridge: br,
    interfaces: {eth0: {network: back, ip: 10.2.0.30/24, acls: db, audit: true}}}
  other: {kind: namespace, bridge: br, interfaces: {eth0: {network: back, ip: 10.2.0.40/24}}}
  front2: {kind: namespace, bridge: br, interfaces: {eth0: {network: front, ip: 10.1.0.40/24}}}
  trunked: {kind: namespace, bridge: br,
    interfaces: {eth0: {network: front, ip: 10.1.0.50/24}, eth0.205: {network: wan, ip: 198.51.100.60/24}}}
  leased: {kind: namespace, bridge: br, interfaces: {eth0: {network: wan}}}
  edge-host: {kind: namespace, bridge: br, interfaces: {eth0: {network: wan, ip: 198.51.100.50/24}}}
"""

SERVER = "203.0.113.5"
_ISP = f"""
ip link set lo up; ip link set eth0 up; ethtool -K eth0 tx off
ip address add 198.51.100.1/24 dev eth0; ip address add {SERVER} dev lo
"""


@contextmanager
def isp() -> Iterator[None]:
    with ExitStack() as cleanup:
        run("ip", "netns", "add", "isp")
        cleanup.callback(run, "ip", "netns", "delete", "isp")
        run("ip", "link", "add", "to-isp", "up", "type", "veth", "peer", "eth0", "netns", "isp")
        cleanup.callback(run, "ip", "link", "delete", "to-isp")
        inside("sh", "-ec", _ISP, namespace="isp")
        yield


def listen(namespace: str, port: int = 80) -> socket.socket:
    """Return a socket that listens on both IP versions."""
    return Namespace(Path("/run/netns", namespace)).call(
        lambda: socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    )


@contextmanager
def changed(namespace: str, change: str, undo: str) -> Iterator[None]:
    inside("sh", "-ec", change, namespace=namespace)
    try:
        yield
    finally:
        inside("sh", "-ec", undo, namespace=namespace)


def firewall(namespace: str, rule: str) -> Any:
    table = f"table inet guest {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"
    return changed(namespace, f"nft '{table}'", "nft delete table inet guest")


def probed(stack: Stack, source: str, to: str, port: int | None = None, **fields: object) -> dict[str, Any]:
    """Return the result of a probe, which is an echo request unless it has a port."""
    packet = {} if port is None else {"protocol": "tcp", "port": port}
    with stack.http() as http:
        response = http.post("/probes", json={"source": source, "to": to, **packet, **fields})
    assert response.is_success, response.text
    return response.json()["probe"]


def half_open(namespace: str) -> str:
    return inside("ss", "-Htn", "state", "syn-recv", namespace=namespace).strip()
