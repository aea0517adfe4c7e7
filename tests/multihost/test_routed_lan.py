"""An undeclared machine on a LAN stays connected through a failover, a migration and an upgrade."""

import json
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.installed.sockets import assert_echoes
from tests.support.lab.nat_site import SERVER, TOPOLOGY, NatSite, unplugged
from tests.support.lab.releases import installed
from tests.support.lab.site import Site
from tests.support.migration.guests import OTHER, GuestLab
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

NAS = ("10.5.0.50", "fd00:5::50")
GUEST = ("10.2.0.11", "fd00:2::11")
MAC = "52:54:00:aa:00:01"
OFFICE = 'office: {subnets: [10.5.0.0/24, "fd00:5::/64"], gateway: [10.5.0.1, "fd00:5::1"]'

WITH_TUNNELS = f"""
name: site
hosts:
  hv1: {{address: 192.0.2.1/24, underlay: eth1}}
  hv2: {{address: 192.0.2.2/24, underlay: eth1}}
  hv3: {{address: 192.0.2.3/24, underlay: eth1}}
networks:
  db: {{subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"], mtu: 1450}}
  {OFFICE}}}
routers: {{edge: {{networks: [db, office]}}}}
nodes:
  fabric: {{kind: overlay, hosts: all, encryption: none}}
  rack: {{kind: lan, interface: eno2, trunk: {{office: 105}}, hosts: [hv1, hv2]}}
  db:
    kind: vm
    domain: db
    bridge: br-hv3
    interfaces: {{"{MAC}": {{network: db, ip: [10.2.0.11/24, "fd00:2::11/64"], acls: db}}}}
acls:
  db:
    - {{direction: in, action: allow, protocol: tcp, ports: 7, from: {{network: office}}}}
    - {{direction: out, action: allow, protocol: tcp, ports: 5000, to: {{network: office}}}}
"""
"""The VM begins on a host that reaches the LAN only through tunnels."""

ON_TRUNK = (
    TOPOLOGY.replace(
        "10.2.0.0/24, gateway: 10.2.0.1}", '[10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}'
    )
    .replace("\nnetworks:", f"\nnetworks:\n  {OFFICE}}}")
    .replace("[db]", "[db, office]")
    .replace("db: 102", "db: 102, office: 105")
    .replace("10.2.0.11/24", "10.2.0.14/24")
    .replace("10.2.0.12/24", '[10.2.0.11/24, "fd00:2::11/64"]')
)


def add_nas(site: Site) -> Path:
    routes = {"0.0.0.0/0": "10.5.0.1", "::/0": "fd00:5::1"}
    site.machine("nas", 105, f"{NAS[0]}/24", f"{NAS[1]}/64", routes=routes)
    return site.namespace("nas")


def open_socket(stack: ExitStack, namespace: Path, address: str) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    return stack.enter_context(socket_in(str(namespace), family, socket.SOCK_STREAM))


def listen(stack: ExitStack, namespace: Path, address: str, port: int) -> socket.socket:
    listener = open_socket(stack, namespace, address)
    listener.bind((address, port))
    listener.listen()
    return listener


def accept(stack: ExitStack, listener: socket.socket) -> socket.socket:
    accepted = stack.enter_context(listener.accept()[0])
    accepted.settimeout(listener.gettimeout())
    return accepted


def connect_vm(stack: ExitStack, lab: GuestLab, nas: Path) -> list[socket.socket]:
    """Open a connection in each direction and IP version, on which the VM echoes, and try forbidden ones."""
    console = lab.console("hv3", "db")
    stack.callback(console.close)
    assert console.succeeds(
        f"echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad; ip address add {GUEST[1]}/64 dev eth0"
    )
    assert console.succeeds("ip -6 route add default via fd00:2::1")
    connections = []
    for own, guest in zip(NAS, GUEST, strict=True):
        forbidden = listen(stack, nas, own, 5001)
        listener = listen(stack, nas, own, 5000)
        assert console.succeeds(f"(nc {own} 5001 -e cat & nc {own} 5000 -e cat &)")
        connections.append(accept(stack, listener))
        connections.append(open_socket(stack, nas, guest))
        connections[-1].connect((guest, 7))
        to_web_server = open_socket(stack, nas, guest)
        to_web_server.settimeout(scaled(0.5))
        with pytest.raises(TimeoutError):
            to_web_server.connect((guest, 80))
        forbidden.settimeout(0.5)
        with pytest.raises(TimeoutError):
            forbidden.accept()
    return connections


@pytest.mark.both_datapaths
def test_connections_of_a_vm_survive_a_failover_and_a_migration(tmp_path: Path) -> None:
    lab = GuestLab(tmp_path / "site.yaml")
    lab.file.write_text(WITH_TUNNELS)

    def active_hosts() -> list[str]:
        (router,) = json.loads(lab.run("hv3", "vswitchctl", "show", "routers", "--json"))
        return list(router["active_hosts"].get("office", ()))

    def assert_all_echo(step: str) -> None:
        for connection in connections:  # The guest keeps an MTU of 1500, so the router has to correct it.
            assert_echoes(connection, step * 1000)

    with lab.running("--libvirt"), ExitStack() as stack:
        stack.callback(lab.end_guests)
        site = Site(lab)
        site.start()
        lab.define("hv3", "db", MAC, f"{GUEST[0]}/24,10.2.0.1")
        lab.boot("hv3", "db")
        until(lambda: len(active_hosts()) == 1, "one host has the gateway")
        connections = connect_vm(stack, lab, add_nas(site))
        assert_all_echo("through a tunnel")
        (active,) = active_hosts()
        site.run("ip", "link", "set", f"uplink{active[-1]}-0", "down")
        assert_all_echo("after the failover")
        until(lambda: active_hosts() == [OTHER[active]], "the standby host has the gateway")
        lab.migrate("db", "hv3", OTHER[active])
        assert_all_echo("after the migration")


def test_each_upgraded_host_routes_to_the_lan_beside_the_previous_release(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The guest is on the standby host of the office's gateway, and that host is upgraded first."""
    standby, active = "hv2", "hv1"
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with NatSite(tmp_path, ON_TRUNK).running() as lab, ExitStack() as stack:
        monkeypatch.undo()

        def upgrade(host: str) -> None:
            lab.run(host, "vswitchctl", "restart")
            until(
                lambda: lab.succeeds(host, "vswitchctl", "show", "topologies"), "the daemon has the database"
            )
            until(lambda: all(map(lab.in_sync, lab.order)), "all hosts are in sync")

        def connect(client: Path, server: Path, address: str) -> tuple[socket.socket, socket.socket]:
            listener = listen(stack, server, address, 0)
            opened = open_socket(stack, client, address)
            opened.connect(listener.getsockname())
            return opened, accept(stack, listener)

        def assert_all_work() -> None:
            for pair in pairs:
                for sender, receiver in (pair, pair[::-1]):
                    sender.sendall(b".")
                    assert receiver.recv(1) == b"."

        lab.connect_router()
        nas = add_nas(lab.site)
        guest = lab.machine(standby).path("/run/netns/neighbour")
        lab.wait_for_active(active, "office")
        assert lab.succeeds(standby, "ip", "netns", "exec", "neighbour", "ping", "-c1", "-w9", NAS[0])
        upgrade(standby)
        pairs = [connect(guest, nas, address) for address in NAS]
        pairs += [connect(nas, guest, address) for address in GUEST]
        assert lab.nat_works()
        upgrade(active)
        pairs.append(connect(nas, lab.site.namespace("router"), SERVER))
        assert_all_work()
        pairs.pop()  # A connection through NAT is copied to the standby host only after some seconds.
        lab.apply(ON_TRUNK + "description: edited\n")
        history = lab.run(
            active, "vswitchctl", "history", "site", "--from", "neighbour", "--to", NAS[0], "--json"
        )
        assert [period["verdict"] for period in json.loads(history)["periods"]] == ["allowed"]
        with unplugged(lab, f"uplink{active[-1]}-0"):
            assert_all_work()
            lab.wait_for_active(standby, "office")
