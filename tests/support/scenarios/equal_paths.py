"""Fabrics with paths of equal cost, and the traffic that shows how they share the load."""

import re
import socket
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from pyroute2 import netns

from tests.support.traffic.frames import socket_in
from tests.support.traffic.tcp_path import close_from_server, tcp_path
from vswitchctl.drivers.netns import run_in_thread

CLIENT = "10.7.0.1"
SERVER = "10.7.0.2"
SERVER_MAC = "02:00:00:00:07:02"

LEAF_SPINE = [(leaf, spine) for leaf in ("left", "right") for spine in ("spine1", "spine2")]
TWO_PODS = [
    *(("left", "up1"), ("left", "up2"), ("right", "down1"), ("right", "down2")),
    *((side + "1", core) for side in ("up", "down") for core in ("core1", "core2")),
    *((side + "2", core) for side in ("up", "down") for core in ("core3", "core4")),
]
"""The links between two edge bridges in different pods of a fat tree."""


def fabric(links: Iterable[tuple[str, str]], kind: str = "auto") -> dict[str, Any]:
    """Return a topology with a client on bridge `left` and a server on bridge `right`."""
    links = list(links)
    nodes: dict[str, Any] = {name: {"kind": "bridge"} for link in links for name in link}
    client = {"network": "net", "ip": [f"{CLIENT}/24"]}
    server = {"network": "net", "ip": [f"{SERVER}/24"], "mac": SERVER_MAC}
    for name, interface in (("client", client), ("server", server)):
        nodes[name] = {"kind": "namespace", "tenant": "t", "interfaces": {"eth0": interface}}
    return {
        "name": "fabric",
        "tenants": {"t": {}},
        "networks": {"net": {"tenant": "t", "subnets": ["10.7.0.0/24"]}},
        "nodes": nodes,
        "links": [
            {"ends": ["client:eth0", "left"]},
            {"ends": ["server:eth0", "right"]},
            *({"ends": list(link), "kind": kind} for link in links),
        ],
    }


def send_datagrams(count: int, size: int = 8) -> None:
    """Send one datagram from each of `count` ports of the client, and check that each one arrives."""

    def send() -> None:
        netns.setns("client", flags=0)
        for number in range(count):
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
                client.bind((CLIENT, 20000 + number))
                client.sendto(bytes(size), (SERVER, 9000))
                assert server.recvfrom(size) == (bytes(size), (CLIENT, 20000 + number))

    with socket_in("server", socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((SERVER, 9000))
        run_in_thread(send)


def open_connections(count: int) -> None:
    """Open and close `count` TCP connections from the client to the server."""
    with tcp_path(Path("/run/netns/client"), Path("/run/netns/server"), SERVER) as path:
        for _ in range(count // 100):
            for client, server in path.connections(100):
                close_from_server(client, server)


def packets_to_server(flows: str) -> int:
    """Return how many packets a bridge has looked up for the server, given the dump of its flows."""
    lines = [line for line in flows.splitlines() if "table=80" in line and SERVER_MAC in line]
    return sum(map(int, re.findall(r"n_packets=(\d+)", "".join(lines))))
