"""Connect to a port forward from many addresses and ports, and see which targets get the connections."""

import socket
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from select import select

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.installed.sockets import listen, open_socket
from tests.support.scenarios.nat_protocols import check_ftp, check_tftp
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.pings import until_pinged
from vswitchctl.model.datapath_limits import SCTP_PORTS
from vswitchctl.pipeline.client_shares import address_share
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

MANY_PORTS = range(7000, 7020)
TOPOLOGY = f"""
name: shares
networks:
  web: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
  wan: {{subnets: 198.51.100.0/24, gateway: 198.51.100.2}}
routers:
  edge:
    networks: [web]
    outside: wan
    routes: [{{to: default, via: 198.51.100.1}}]
    nat: 198.51.100.10
    forwards:
      - {{port: 514, protocol: udp, to: [web1, web2]}}
      - {{port: 514, to: [web1, web2]}}
      - {{port: 515, protocol: udp, to: [web1, web2], affinity: client}}
      - {{port: 515, to: [web1, web2], affinity: client}}
      - {{port: 516, protocol: udp, to: {[f"web1:{port}" for port in MANY_PORTS]}}}
      - {{port: 517, protocol: sctp, to: [web1, web2]}}
      - {{port: 21, to: [web1, web2], affinity: client}}
      - {{port: 69, protocol: udp, to: [web1, web2], affinity: client}}
nodes:
  br-lb: {{kind: bridge}}
  wan-out: {{kind: uplink, bridge: br-lb, interface: wan-out, network: wan}}
  web1: {{kind: namespace, bridge: br-lb, interfaces: {{eth0: {{network: web, ip: 10.1.0.11/24}}}}}}
  web2: {{kind: namespace, bridge: br-lb, interfaces: {{eth0: {{network: web, ip: 10.1.0.12/24}}}}}}
"""
NAMESPACES, TARGETS = Path("/run/netns"), ("web1", "web2")
ISP, ADDRESS = "198.51.100.1", "198.51.100.10"
PROTOCOLS = pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM], ids=["udp", "tcp"])


@pytest.fixture(scope="module", autouse=True)
def applied(shared: Stack, tmp_path_factory: pytest.TempPathFactory, datapath: str) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("shares") / "shares.yaml"
    refuses_sctp = SCTP_PORTS.applies(datapath, shared.vsctl("get", "Open_vSwitch", ".", "ovs_version"))
    file.write_text(TOPOLOGY.replace("protocol: sctp", "protocol: udp") if refuses_sctp else TOPOLOGY)
    with outsider("isp", "wan-out", f"{ISP}/24"):
        inside("ip", "link", "set", "lo", "up", namespace="isp")
        inside("ip", "route", "add", "local", "100.64.0.0/10", "dev", "lo", namespace="isp")
        shared.apply(file)
        until_pinged("web1", ISP, "the site's router is resolved")
        yield shared
        shared.cli("destroy", "shares", "--yes")


def find_targets(
    kind: int, port: int, clients: Iterable[tuple[str, int]], servers: Iterable[tuple[str, int]] = ()
) -> list[tuple[str, int]]:
    """Connect from each address and port, and return the namespace and the port that each client reaches."""
    with ExitStack() as stack:
        names = {}
        for name, inside_port in servers or ((name, port) for name in TARGETS):
            if kind == socket.SOCK_STREAM:
                server = stack.enter_context(listen(NAMESPACES / name, "", inside_port))
            else:
                server = stack.enter_context(open_socket(NAMESPACES / name, kind))
                server.bind(("", inside_port))
            names[server] = name, inside_port
        reached = []
        for source in clients:
            with open_socket(NAMESPACES / "isp", kind) as client:
                client.bind(source)
                client.connect((ADDRESS, port))
                client.send(b"request")
                (server,) = select(list(names), [], [], scaled(10))[0]
                if kind == socket.SOCK_STREAM:
                    connection, peer = server.accept()
                    connection.close()
                else:
                    peer = server.recvfrom(100)[1]
                assert peer == source
                reached.append(names[server])
        return reached


@PROTOCOLS
@pytest.mark.parametrize("pattern", ["100.64.0.{}", "100.65.{}.1"])
def test_clients_with_the_same_source_port_are_spread(kind: int, pattern: str) -> None:
    clients = [(pattern.format(number), 514) for number in range(1, 65)]
    counts = Counter(find_targets(kind, 514, clients))
    assert len(counts) == 2 and min(counts.values()) >= 24


@PROTOCOLS
def test_the_connections_of_one_client_are_divided_evenly(kind: int) -> None:
    counts = Counter(find_targets(kind, 514, [("100.66.0.1", port) for port in range(2048, 2080, 2)]))
    assert list(counts.values()) == [8, 8]


def test_more_than_sixteen_targets_get_connections() -> None:
    servers = [("web1", port) for port in MANY_PORTS]
    clients = [("100.66.0.2", port) for port in range(2048, 2112, 2)]
    assert set(find_targets(socket.SOCK_DGRAM, 516, clients, servers)) == set(servers)


@PROTOCOLS
def test_affinity_keeps_each_client_on_one_target(kind: int) -> None:
    clients = [(f"100.67.0.{number}", port) for number in range(1, 9) for port in range(2048, 2064, 2)]
    reached = [name for name, _ in find_targets(kind, 515, clients)]
    assert reached == [TARGETS[address_share(address, 16) % 2] for address, _ in clients]
    assert set(reached) == set(TARGETS)


def test_ftp_and_tftp_work_with_several_targets() -> None:
    target = TARGETS[address_share(ISP, 16) % 2]
    check_ftp("isp", target, ADDRESS)
    check_tftp("isp", target, ADDRESS)


def test_trace_and_verify_agree_with_the_packets(applied: Stack) -> None:
    for port in (514, 515):
        clients = [(f"100.68.0.{number}", 3000 + 2 * number) for number in range(1, 5)]
        traced = [
            applied.json(
                *("trace", "wan-out", ADDRESS, "--udp", str(port)),
                *("--packet", f"ip_src={address}", "--source-port", str(source_port)),
            )["to"]
            for address, source_port in clients
        ]
        assert traced == [f"{name}:eth0" for name, _ in find_targets(socket.SOCK_DGRAM, port, clients)]
    verified = applied.json("verify", "shares")
    assert verified["differences"] == []
    assert not [line for line in verified["proof"]["unproven"] if "affinity" in line]
    assert {row["port"] for row in applied.get("/nat") if row["affinity"]} == {"515", "21", "69"}
