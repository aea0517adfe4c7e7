"""Upgrade the gateway hosts of a port forward from release 0.8.0, which selected targets differently."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.installed.sockets import assert_echoes, open_socket
from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.lab.site import Site
from tests.support.releases import RELEASE_0_8_0
from tests.support.scenarios.health_checks import ADDRESS, BUCKETS, WebServer, wait_for_targets
from tests.support.scenarios.path_mtu import check_sender_learns_mtu
from tests.support.waiting import until
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.pipeline.client_shares import address_share
from vswitchctl.topology.load import load

TOPOLOGY = """
name: mixed
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
networks:
  web: {subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: floating}
    forwards: [{port: 80, to: [web1, web2]}, {port: 500, protocol: udp, to: "web1:5000"}]
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {wan: 104}}
  fabric: {kind: overlay, hosts: all}
  web1: {kind: namespace, bridge: br-LAST, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  web2: {kind: namespace, bridge: br-LAST, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  floating: {kind: namespace, bridge: br-LAST, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
"""
"""The endpoints run on the last gateway host, which never takes over."""

CLIENT = next(
    address for number in range(50, 99) if address_share(address := f"198.51.100.{number}", BUCKETS) % 2
)
"""For every source port of this client, the two releases select different targets."""


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    """Yield a lab that runs release 0.8.0. A restart upgrades a host."""
    lab = Lab(tmp_path / "mixed.yaml")
    lab.file.write_text(TOPOLOGY.replace("LAST", "hv1"))
    lab.file.write_text(TOPOLOGY.replace("LAST", gateway_hosts(lab)[-1]))
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, RELEASE_0_8_0.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with lab.running():
        monkeypatch.undo()
        Site(lab).start()
        Site(lab).machine("router", 104, "198.51.100.1/24")
        Site(lab).machine("client", 104, f"{CLIENT}/24")
        yield lab


def gateway_hosts(lab: Lab) -> list[str]:
    (router,) = shared_routers(load(lab.file).require())
    return [candidate.host for candidate in router.order]


def test_open_connections_keep_their_targets_through_an_upgrade_and_its_failovers(lab: Lab) -> None:
    first, second, last = gateway_hosts(lab)
    client, ports = Site(lab).namespace("client"), iter(range(1024, 2048, 4))
    connections = list[socket.socket]()

    def connect_from(port: int) -> socket.socket:
        connection = stack.enter_context(open_socket(client))
        connection.bind(("", port))
        connection.connect((ADDRESS, 80))
        return connection

    def target_of_new_connection() -> str | None:
        """Return web1 if a host with release 0.8.0 translates, and web2 otherwise.

        Return None if NAT moves during these milliseconds. The connection has then not been copied yet, so
        the other release sends its next packet to the other target.
        """
        try:
            with connect_from(next(ports)) as connection, connection.makefile() as reply:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                return reply.read().split()[-1]
        except ConnectionResetError:
            return None

    def check_and_open_connections(step: str, target: str) -> None:
        """Use every open connection, which another target would reset, and open one more to each target."""
        until(lambda: target_of_new_connection() == target, f"the expected release translates {step}")
        port = next(ports)
        connections.extend((connect_from(port), connect_from(port + 2)))
        for connection in connections:
            assert_echoes(connection, step)

    def wait_for_copies(host: str) -> None:
        def has_copies() -> bool:
            dump = lab.run(host, "sh", "-c", "OVS_RUNDIR=/run/vswitchctl/ovs ovs-appctl dpctl/dump-conntrack")
            return all(f"sport={connection.getsockname()[1]}," in dump for connection in connections)

        until(has_copies, f"{host} has copied the connections")

    def upgrade(host: str) -> None:
        lab.run(host, "vswitchctl", "restart")
        until(lambda: all(map(lab.in_sync, (first, second, last))), "all hosts are in sync")
        warnings = lab.output(first, "vswitchctl", "doctor")
        assert (f"member {last} runs release 0.8.0" in warnings) == (host != last)

    with ExitStack() as stack:
        for name in ("web1", "web2"):
            stack.enter_context(closing(WebServer(lab.machine(last).path(f"/run/netns/{name}"))))
        wait_for_targets(client, 80, {"web1", "web2"})
        check_and_open_connections("before the upgrade", "web1")
        upgrade(first)
        check_and_open_connections("after the upgrade of the active host", "web2")

        wait_for_copies(second)
        lab.run(first, "ip", "link", "set", "eno1", "down")
        check_and_open_connections("after a failover to release 0.8.0", "web1")
        lab.run(first, "ip", "link", "set", "eno1", "up")
        wait_for_copies(first)
        check_and_open_connections("after the return to this release", "web2")

        upgrade(second)
        upgrade(last)
        check_and_open_connections("after the upgrade", "web2")

    # The overlay reduces the MTU. The floating IP is translated on another host than the port forward.
    for name, destination in (("web1", (ADDRESS, 500)), ("floating", ("198.51.100.11", 5000))):
        check_sender_learns_mtu(client, destination, lab.machine(last).path(f"/run/netns/{name}"), 1500, 1450)
