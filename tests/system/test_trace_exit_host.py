"""Traces and plans follow a connection that an exit host passes to a router."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.rented_server import FAR4, HOST4, PROVIDER, ROUTED, ask, serving
from tests.support.scenarios.used_host import (
    HOST_IN_OFFICE,
    OFFICE,
    OFFICE4,
    foreign_forwarding,
    record,
    used_host,
)
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

TOPOLOGY = f"""
name: t
networks: {{web: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1}}}}
routers:
  edge:
    networks: web
    through_host: true
    routes: [{{to: 192.168.50.0/24}}]
    floating: {{{ROUTED}: web1}}
    forwards:
      - {{port: 8080, to: "web1:80"}}
      - {{port: 8081, to: "web1:80", host_address: {HOST_IN_OFFICE}}}
      - {{port: 8082, to: ["web1:80", "closed:80"]}}
      - {{port: 8083, to: "web1:83"}}
acls: {{closed: [{{direction: in, action: deny}}]}}
nodes:
  br-a: {{kind: bridge}}
  web1: {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: web, ip: 10.1.0.11/24}}}}}}
  closed:
    {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: web, ip: 10.1.0.12/24, acls: closed}}}}}}
"""
BRIDGED = """
name: u
networks: {lan: {subnets: 10.7.0.0/24}}
nodes:
  br-u: {kind: bridge}
  br-own: {kind: linux-bridge, network: lan, external: true, bridge: br-u}
  lan1:
    kind: namespace
    bridge: br-u
    interfaces: {eth0: {network: lan, ip: 10.7.0.5/24}}
"""


@pytest.fixture(scope="module")
def applied(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("exit") / "t.yaml"
    file.write_text(TOPOLOGY)
    with used_host():
        shared.apply(file)
        with serving("web1"):
            until(lambda: ask(PROVIDER, HOST4, 8080, seconds=1), "the forward is open")
            yield shared
        shared.cli("destroy", "t", "--yes")


def trace_inward(stack: Stack, sender: str, address: str, port: int, **asked: object) -> dict[str, Any]:
    return traced(stack, sender, address, protocol="tcp", port=port, **asked)


def test_the_nat_table_names_the_addresses_that_clients_use(applied: Stack) -> None:
    output = " ".join(applied.cli("show", "nat").split())
    assert "host's address tcp 8080" in output and f"{ROUTED} web1" in output, output


def test_a_source_without_a_way_in_gets_its_remedy(applied: Stack) -> None:
    for source, to, message in (
        ("host", "web1", "kind: host-port"),
        (HOST4, "10.1.0.11", "kind: host-port"),
        ("10.1.0.99", "web1", "no endpoint has the IP address"),
        (FAR4, "web9", "'web9' does not exist"),
    ):
        assert message in " ".join(applied.call("trace", source, to).stderr.split())


@pytest.mark.parametrize(("address", "port"), [(HOST4, 8080), (ROUTED, 80)])
def test_only_the_device_of_the_default_route_lets_connections_in(
    applied: Stack, address: str, port: int
) -> None:
    assert ask(PROVIDER, address, port, source=FAR4)
    assert trace_inward(applied, FAR4, address, port)["delivered"]
    assert not record((OFFICE, address, port))
    view = trace_inward(applied, OFFICE4, address, port)
    assert not view["delivered"]
    assert "the host drops the packet" in view["sentence"]


def test_a_forward_with_a_host_address_lets_another_network_in(applied: Stack) -> None:
    assert ask(OFFICE, HOST_IN_OFFICE, 8081)
    assert trace_inward(applied, OFFICE4, HOST_IN_OFFICE, 8081)["delivered"]


def test_a_trace_names_the_targets_with_another_result(applied: Stack) -> None:
    views = {port: trace_inward(applied, FAR4, HOST4, 8082, source_port=port) for port in (50000, 50002)}
    (working,) = (port for port, view in views.items() if view["delivered"])
    (failing,) = views.keys() - {working}
    assert views[working]["sentence"].endswith(
        f"the connection fails with closed:eth0 (source port {failing})"
    )
    assert views[failing]["sentence"].endswith(f"the connection works with web1:eth0 (source port {working})")


def test_a_plan_names_the_client_behind_the_hosts_address(applied: Stack, tmp_path: Path) -> None:
    file = tmp_path / "t.yaml"
    file.write_text(TOPOLOGY.replace("port: 8083", "port: 8084"))
    with (
        socket_in("web1", socket.AF_INET, socket.SOCK_STREAM) as server,
        socket_in("closed", socket.AF_INET, socket.SOCK_STREAM) as client,
    ):
        server.bind(("", 83))
        server.listen()
        client.settimeout(scaled(20))
        client.connect((HOST4, 8083))
        output = " ".join(applied.call("plan", str(file)).stdout.split())
    assert "cuts 1 open connection from closed to web1:83" in output, output
    assert "port 8082 is forwarded to closed:80, whose ACLs block" in output


def test_a_floating_ip_is_open_to_other_networks_if_the_host_forwards_anyway(applied: Stack) -> None:
    with foreign_forwarding():
        until(lambda: ask(OFFICE, ROUTED, seconds=1), "the host forwards")
        assert trace_inward(applied, OFFICE4, ROUTED, 80)["delivered"]


def test_a_host_address_stays_closed_to_a_device_that_does_not_forward(
    applied: Stack, tmp_path: Path
) -> None:
    file = tmp_path / "t.yaml"
    file.write_text(TOPOLOGY.replace(HOST_IN_OFFICE, HOST4).replace("routes: [{to: 192.168.50.0/24}]", ""))
    applied.apply(file)
    until(lambda: ask(PROVIDER, HOST4, 8081, seconds=1), "the forward has moved")
    assert not record((OFFICE, HOST4, 8081))
    assert "forwards nothing from eth1" in trace_inward(applied, OFFICE4, HOST4, 8081)["sentence"]


@pytest.mark.parametrize("has_port", [False, True])
def test_the_host_reaches_its_own_forwards(applied: Stack, tmp_path: Path, has_port: bool) -> None:
    node = "  host: {kind: host-port, bridge: br-a, interfaces: {host0: {network: web, ip: 10.1.0.9/24}}}\n"
    file = tmp_path / "t.yaml"
    file.write_text(TOPOLOGY + node if has_port else TOPOLOGY)
    applied.apply(file)
    for address, port in ((HOST4, 8080), (ROUTED, 80)):
        with socket.create_connection((address, port), scaled(20)) as client:
            sender, _ = client.getsockname()
        view = trace_inward(applied, "host", address, port)
        assert view["delivered"], view["sentence"]
        assert f"nw_src={sender}," in view["forth"]["packet"]
        assert view["source"] == "edge-exit"
    text = applied.cli("trace", "host", HOST4, "--tcp", "8080")
    assert "the packet from the host to" in text and "edge-exit" not in text, text
    if has_port:
        assert trace_inward(applied, "t/host:host0", HOST4, 8080)["delivered"], "the web UI sends this name"
        assert trace_inward(applied, "host", FAR4, 80)["forth"]["verdict"] == "unknown"


def test_the_host_may_pass_a_packet_to_an_endpoint_on_its_bridge(applied: Stack, tmp_path: Path) -> None:
    run("sh", "-ec", "ip link add br-own up type bridge; ip address add 10.7.0.1/24 dev br-own")
    try:
        for text in (TOPOLOGY.replace("192.168.50.0/24", "10.7.0.0/24"), BRIDGED):
            (tmp_path / "file.yaml").write_text(text)
            applied.apply(tmp_path / "file.yaml")
        with serving("lan1"):
            until(lambda: ask("web1", "10.7.0.5", seconds=1), "the host forwards into its bridge")
        assert trace_inward(applied, "web1", "lan1", 80)["forth"]["verdict"] == "unknown"
        assert trace_inward(applied, "lan1", "web1", 80)["forth"]["verdict"] != "unknown"
    finally:
        applied.call("destroy", "u", "--yes")
        run("ip", "link", "delete", "br-own")
