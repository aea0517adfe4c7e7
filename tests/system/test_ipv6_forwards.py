"""A host forwards a port of its IPv6 address to an endpoint, and every command knows that."""

import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.database.clients import Client
from tests.support.scenarios.rented_server import FAR6, HOST, HOST4, HOST6, PROVIDER, ask, provider, serving
from tests.support.traffic.frames import socket_in
from tests.support.waiting import PATIENCE, until
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load_text

DENIED = "2001:db8:ffff::7"
WEB = "fd00:1::9"
FORWARD = f'      - {{port: 8086, to: "web1:80", host_address: "{HOST6}"}}\n'
SITE = f"""
name: shop
networks:
  vms: {{subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}}
routers:
  edge:
    networks: [vms]
    through_host: true
    forwards:
      - {{port: 8084, to: "web1:80"}}
{FORWARD}      - {{port: 80, protocol: udp, to: web1, host_address: "{HOST6}"}}
acls:
  web:
    - {{direction: in, action: deny, from: "{DENIED}"}}
    - {{direction: in, action: deny, from: {{interface: "app:eth0"}}}}
    - {{direction: in, action: allow}}
nodes:
  br0: {{kind: bridge}}
  web1:
    kind: namespace
    bridge: br0
    interfaces: {{eth0: {{network: vms, ip: [10.1.0.9/24, "{WEB}/64"], acls: web}}}}
  app:
    kind: namespace
    bridge: br0
    interfaces: {{eth0: {{network: vms, ip: [10.1.0.8/24, "fd00:1::8/64"]}}}}
"""


@pytest.fixture
def file(stack: Stack, tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "shop.yaml"
    path.write_text(SITE)
    with provider():
        run("ip", "-n", PROVIDER, "address", "add", DENIED, "dev", "lo")
        stack.apply(path)
        with serving("web1"):
            until(lambda: ask(PROVIDER, HOST6, 8086, seconds=1, source=FAR6), "the forward is open")
            yield path
        stack.cli("destroy", "shop", "--yes")


def trace(stack: Stack, source: str, to: str, port: int) -> bool:
    return traced(stack, source, to, protocol="tcp", port=port, version=6)["delivered"]


@pytest.mark.ci
def test_a_client_reaches_the_target_unless_a_rule_denies_it(stack: Stack, file: Path) -> None:
    assert ask(PROVIDER, HOST6, 8086, source=FAR6) == f"web1 saw {FAR6}"
    assert ask(PROVIDER, HOST6, 80, source=FAR6, kind=socket.SOCK_DGRAM) == f"web1 saw {FAR6}"
    assert ask(HOST, HOST6, 8086) == f"web1 saw {HOST6}"
    for source, to in ((FAR6, HOST6), ("host", HOST6), ("outside", "web1")):
        assert trace(stack, source, to, 8086), source

    assert not ask(PROVIDER, HOST6, 8086, seconds=1, source=DENIED)
    assert not trace(stack, DENIED, HOST6, 8086)
    assert not ask("app", HOST6, 8086, seconds=1)
    assert not trace(stack, "app", HOST6, 8086)

    run("ip", "-n", PROVIDER, "route", "add", WEB, "via", HOST6, "dev", "down0")
    assert not ask(PROVIDER, WEB, 80, seconds=1, source=FAR6)
    assert not trace(stack, FAR6, WEB, 80)

    assert f"{HOST6} tcp 8086" in " ".join(stack.cli("show", "nat").split())
    verified = stack.get("/topologies/shop:verify")
    assert (HOST6, "tcp 8086") in {(path["address"], path["service"]) for path in verified["outside"]}
    assert not verified["differences"]


def test_each_forward_opens_in_its_own_ip_version(file: Path) -> None:
    assert ask(PROVIDER, HOST4, 8084)
    assert not ask(PROVIDER, HOST6, 8084, source=FAR6)
    assert not ask(PROVIDER, HOST4, 8086)


def test_the_host_keeps_a_port_on_which_it_listens_in_that_version(stack: Stack, file: Path) -> None:
    file.write_text(SITE.replace("8086", "8087"))
    with socket.create_server((HOST6, 8087), family=socket.AF_INET6):
        assert "the host itself listens" in " ".join(stack.call("plan", str(file)).stderr.split())
    with socket.create_server((HOST4, 8087)):
        stack.apply(file)
        assert ask(PROVIDER, HOST6, 8087, source=FAR6)


def test_assertions_know_the_forward(stack: Stack, file: Path) -> None:
    claim = "{from: {cidr: '2001:db8:ee::/64'}, to: {interface: 'web1:eth0'}, protocol: tcp, ports: 80}"
    for site, holding, broken in ((SITE, "always", "never"), (SITE.replace(FORWARD, ""), "never", "always")):
        file.write_text(f"{site}expect: {{{holding}: [{claim}]}}")
        stack.cli("validate", "--strict", str(file))
        file.write_text(f"{site}expect: {{{broken}: [{claim}]}}")
        assert "is broken" in " ".join(stack.call("validate", str(file)).stderr.split())


@contextmanager
def connected(stack: Stack, file: Path) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Forward a port to port 81, and yield the client's and the server's end of a connection."""
    file.write_text(SITE.replace("web1:80", "web1:81"))
    stack.apply(file)
    with (
        socket_in("web1", socket.AF_INET6, socket.SOCK_STREAM, 0) as server,
        socket_in(PROVIDER, socket.AF_INET6, socket.SOCK_STREAM, 0) as client,
    ):
        server.bind((WEB, 81))
        server.listen()
        client.settimeout(scaled(10))
        client.bind((FAR6, 0))
        client.connect((HOST6, 8086))
        accepted, _ = server.accept()
        with accepted:
            accepted.settimeout(scaled(10))
            yield client, accepted


def test_deleting_the_forward_ends_its_connections_as_planned(stack: Stack, file: Path) -> None:
    with connected(stack, file) as (client, _):
        file.write_text(SITE.replace(FORWARD, "").replace("web1:80", "web1:81"))
        plan = " ".join(stack.call("plan", str(file)).stdout.split())
        assert f"cuts 1 open connection from {FAR6} to web1:81" in plan, plan
        stack.apply(file)
        client.send(b"still there?")
        with pytest.raises(ConnectionResetError):
            client.recv(1)


def test_a_restart_ends_only_the_connections_of_a_forward_deleted_meanwhile(stack: Stack, file: Path) -> None:
    def restart_with(text: str) -> None:
        stack.kill_daemon()
        with closing(Client(f"unix:{stack.run_dir}/intent.sock", timeout=PATIENCE)) as database:
            database.write(load_text(text).require(), {})  # The daemon of another host does this.
        stack.cli("up")
        until(lambda: stack.in_sync("shop"), "the daemon has caught up")

    with connected(stack, file) as (client, server):
        restart_with(file.read_text().replace("8084", "8085"))
        server.send(b"!")  # Unlike a packet of the client, this could not restore a deleted entry.
        assert client.recv(1) == b"!"
        restart_with(file.read_text().replace(FORWARD.replace("web1:80", "web1:81"), ""))
        client.send(b"still there?")
        with pytest.raises(ConnectionResetError):
            client.recv(1)
