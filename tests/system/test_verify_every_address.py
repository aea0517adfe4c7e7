"""Under random ACLs, `verify` agrees with real connections to every address of every endpoint.

Each new policy is applied while the connections of the previous one are open, and must decide about them too.
"""

import contextlib
import json
import select
import socket
import time
from itertools import permutations, product
from random import Random
from typing import NamedTuple

import pytest

from tests.support.scenarios.nat import outside
from tests.support.soak.markers import once_on_kernel
from tests.support.traffic.frames import socket_in
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until_no_problems
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.dhcp import link_local_address

pytestmark = pytest.mark.both_datapaths

PORTS, OUTER_PORT = (80, 81), 8080
NETWORKS = {"web": ("red", 1), "db": ("red", 2), "lan": ("blue", 3)}


class Endpoint(NamedTuple):
    name: str
    network: str
    addresses: tuple[str, ...]
    mac: str
    floating: str = ""
    forwarded: str = ""

    @property
    def end(self) -> str:
        return f"{self.name}:eth0"


ENDPOINTS = (
    Endpoint("ea-web1", "web", ("10.1.0.11",), "02:00:00:00:0a:01", forwarded="198.51.100.10"),
    Endpoint("ea-db1", "db", ("10.2.0.11",), "02:00:00:00:0a:02", floating="198.51.100.11"),
    Endpoint("ea-db2", "db", ("10.2.0.12", "10.2.0.200"), "02:00:00:00:0a:03"),
    Endpoint("ea-blue", "lan", ("10.3.0.11",), "02:00:00:00:0a:04", floating="198.51.100.21"),
)


def random_rules(random: Random, endpoint: Endpoint):
    own_tenant = [one for one in ENDPOINTS if NETWORKS[one.network][0] == NETWORKS[endpoint.network][0]]
    peers = [
        *("any", "fe80::/10", "198.51.100.0/24", "198.51.100.10", "10.2.0.128/25"),
        *({"network": one.network} for one in own_tenant),
        *({"interface": one.end} for one in own_tenant),
    ]
    for direction, side in (("in", "from"), ("out", "to")):
        for _ in range(random.randint(1, 3)):
            rule = {"direction": direction, "action": random.choice(["allow", "deny", "deny"])}
            yield {**rule, "protocol": "tcp", "ports": [random.choice(PORTS)], side: random.choice(peers)}
        for port in (*PORTS, OUTER_PORT):
            action = "allow" if random.random() < 0.85 else "deny"
            yield {"direction": direction, "action": action, "protocol": "tcp", "ports": [port]}


def random_topology(random: Random):
    def router(tenant: str, nat: str):
        own = [one for one in ENDPOINTS if NETWORKS[one.network][0] == tenant]
        return {
            "tenant": tenant,
            "networks": sorted({one.network for one in own}),
            "outside": "wan",
            "nat": nat,
            "routes": [{"to": "default", "via": "198.51.100.1"}],
            "floating": {one.floating: one.name for one in own if one.floating},
            "forwards": [
                {"port": OUTER_PORT, "to": f"{one.name}:{PORTS[0]}"} for one in own if one.forwarded
            ],
        }

    networks = {
        name: {"tenant": tenant, "subnets": [f"10.{number}.0.0/24"], "gateway": f"10.{number}.0.1"}
        for name, (tenant, number) in NETWORKS.items()
    }
    nodes = {
        one.name: {
            "kind": "namespace",
            "tenant": NETWORKS[one.network][0],
            "bridge": "ea-br",
            "interfaces": {
                "eth0": {
                    "network": one.network,
                    "mac": one.mac,
                    "ip": [f"{address}/24" for address in one.addresses],
                    "acls": [one.name],
                }
            },
        }
        for one in ENDPOINTS
    }
    uplink = {"kind": "uplink", "bridge": "ea-br", "interface": "wan-out", "network": "wan"}
    return {
        "name": "every",
        "tenants": {"red": {}, "blue": {}, "site": {}},
        "networks": {
            **networks,
            "wan": {"tenant": "site", "subnets": ["198.51.100.0/24"], "gateway": "198.51.100.2"},
        },
        "routers": {"red": router("red", "198.51.100.10"), "blue": router("blue", "198.51.100.20")},
        "acls": {one.name: list(random_rules(random, one)) for one in ENDPOINTS},
        "nodes": {"ea-br": {"kind": "bridge"}, "wan-out": uplink, **nodes},
    }


class Attempt(NamedTuple):
    source: Endpoint
    to: Endpoint
    way: str
    port: int
    source_address: str
    address: str
    dialled_port: int


def list_attempts():
    for (a, b), port in product(permutations(ENDPOINTS, 2), PORTS):
        for source, address in product(a.addresses, b.addresses):
            is_primary = (source, address) == (a.addresses[0], b.addresses[0])
            yield Attempt(a, b, "" if is_primary else "other-address", port, source, address, port)
        if a.network == b.network:
            yield Attempt(a, b, "link-local", port, "", link_local_address(b.mac), port)
        if b.floating:
            yield Attempt(a, b, "nat", port, a.addresses[0], b.floating, port)
        if b.forwarded and port == PORTS[0]:
            yield Attempt(a, b, "nat", port, a.addresses[0], b.forwarded, OUTER_PORT)


ATTEMPTS = list(list_attempts())


def allowed_by(view) -> set[tuple[str, str, str, int]]:
    return {
        (source, to, kind["way"], kind["port"])
        for cell in view["cells"]
        for kind, reaches in zip(view["traffic"], cell["reaches"], strict=True)
        for source in view["groups"][cell["source"]]["members"]
        for to in view["groups"][cell["to"]]["members"]
        if reaches and source != to and kind["name"] in [f"tcp {port}" for port in PORTS]
    }


def listen(namespace: str, port: int) -> socket.socket:
    listener = socket_in(namespace, socket.AF_INET6, socket.SOCK_STREAM)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("::", port))
    listener.listen(64)
    return listener


def connect_all(
    sockets: contextlib.ExitStack, listeners
) -> dict[Attempt, tuple[socket.socket, socket.socket]]:
    """Make all attempts at once, and return the client's and the server's socket of those that succeed."""
    clients = {}
    for attempt in ATTEMPTS:
        family = socket.AF_INET if attempt.source_address else socket.AF_INET6
        client = sockets.enter_context(socket_in(attempt.source.name, family, socket.SOCK_STREAM))
        client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        client.setblocking(False)
        client.bind((attempt.source_address, 0))
        client.connect_ex((attempt.address, attempt.dialled_port))
        clients[attempt] = client
    time.sleep(scaled(1.5))
    for number, client in enumerate(clients.values()):
        with contextlib.suppress(OSError):
            client.send(b"%d" % number)
    connections = {}
    for listener in listeners:
        while select.select([listener], [], [], 0)[0]:
            server = sockets.enter_context(listener.accept()[0])
            server.settimeout(scaled(10))
            attempt = ATTEMPTS[int(server.recv(9))]
            connections[attempt] = clients[attempt], server
    for attempt in clients.keys() - connections.keys():
        clients[attempt].close()
    return connections


def still_carrying(connections) -> set[Attempt]:
    """Send from each server while its client stays silent, and return the connections that deliver."""
    for _, server in connections.values():
        server.send(b"push")
    time.sleep(scaled(1.5))
    return {attempt for attempt, (client, _) in connections.items() if select.select([client], [], [], 0)[0]}


@pytest.mark.parametrize("seed", once_on_kernel([1, 2]))
def test_verify_and_open_connections_follow_the_rules_at_every_address(stack, tmp_path, seed) -> None:
    random, file = Random(seed), tmp_path / "every.json"
    ways, ended_count = set(), 0
    with outside(), contextlib.ExitStack() as sockets:
        listeners, previous = [], {}
        for _ in range(3):
            file.write_text(json.dumps(random_topology(random)))
            stack.apply(file)
            if not listeners:
                until_addressed(*(one.name for one in ENDPOINTS))
                listeners = [
                    sockets.enter_context(listen(one.name, port)) for one in ENDPOINTS for port in PORTS
                ]
            view = stack.json("verify", "every")
            assert not view["differences"]
            connections = {}

            def differences(view=view, connections=connections, listeners=listeners):
                connections.update(connect_all(sockets, listeners))
                real = {(one.source.end, one.to.end, one.way, one.port) for one in connections}
                return [f"{key} passes: {key in real}" for key in real ^ allowed_by(view)]

            until_no_problems(differences, "verify and the connections agree", scaled(15))
            assert still_carrying(previous) == previous.keys() & connections.keys()
            crosses = any("blue" in one.source.name or "blue" in one.to.name for one in connections)
            statuses = {
                one["status"] for one in view["isolation"] if {one["tenant"], one["other"]} == {"red", "blue"}
            }
            assert statuses == {"declared" if crosses else "holds"}
            ways |= {one.way for one in connections}
            ended_count += len(previous.keys() - connections.keys())
            previous = connections
        stack.cli("destroy", "every", "--yes")
    assert ways == {"", "link-local", "nat", "other-address"}
    assert ended_count
