"""Addresses, routers and names by DHCP, DHCPv6, router advertisements and DNS, asked for by real clients."""

import re
import signal
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.dhcp import answer, leased, script
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

TWO_TENANTS = """
name: two
tenants: {red: {}, blue: {}}
networks:
  red-web:
    tenant: red
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: [10.1.0.1, "fd00:1::1"]
    mtu: 1400
    dhcp: true
  blue-web:
    tenant: blue
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    dhcp: {domain: blue.example, resolvers: 127.0.0.1, routes: {to: 10.9.0.0/16, via: 10.1.0.9}}
routers: {edge: {tenant: red, networks: [red-web]}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  red1:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: closed}}
  red2: {kind: namespace, tenant: red, interfaces: {eth0: {network: red-web, ip: 10.1.0.12/24}}}
  blue1:
    kind: namespace
    tenant: blue
    interfaces: {eth0: {network: blue-web, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: closed}}
acls: {closed: [{direction: in, action: deny}, {direction: out, action: deny}]}
links:
  - {ends: ["red1:eth0", br-a]}
  - {ends: ["red2:eth0", br-b]}
  - {ends: ["blue1:eth0", br-a]}
  - {ends: [br-a, br-b]}
"""

SERVICES = Path("/run/vswitchctl-dhcp")


@pytest.fixture(scope="module")
def two(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """Two tenants with the same subnet, and endpoints that no rule lets say or hear anything."""
    file = tmp_path_factory.mktemp("dhcp") / "two.yaml"
    file.write_text(TWO_TENANTS)
    shared.apply(file)
    until_addressed("red1", "blue1", *(path.name for path in SERVICES.iterdir() if path.is_dir()))
    return shared


@pytest.mark.ci
def test_a_lease_has_all_that_a_machine_needs_under_the_strictest_acl(two: Stack, tmp_path: Path) -> None:
    lease = leased("red1", tmp_path)
    wanted = {"ip": "10.1.0.11", "subnet": "255.255.255.0", "router": "10.1.0.1", "mtu": "1400"}
    assert {key: lease.get(key) for key in wanted} == wanted
    assert (lease["dns"], lease["search"], lease["hostname"]) == ("10.1.0.1", "red-web.internal", "red1")
    with two.http() as http:
        metrics = http.get("http://vswitchctl/metrics").text
    assert re.search(r'vswitchctl_dhcp_up{.*network="red-web".*} 1', metrics)


def test_two_tenants_with_one_subnet_have_answers_of_their_own(two: Stack, tmp_path: Path) -> None:
    lease = leased("blue1", tmp_path)
    assert (lease["ip"], lease["dns"], lease.get("router")) == ("10.1.0.11", "10.1.0.254", None)
    assert (lease["domain"], lease["staticroutes"]) == ("blue.example", "10.9.0.0/16 10.1.0.9")
    assert "10.1.0.11" in answer("blue1", "blue1.blue.example", "10.1.0.254")
    assert "10.1.0.12" not in answer("blue1", "red2.red-web.internal", "10.1.0.254")


def test_names_of_other_bridges_resolve_and_their_addresses_back(two: Stack) -> None:
    for server in ("10.1.0.1", "fd00:1::1"):
        assert "10.1.0.12" in answer("red1", "red2.red-web.internal", server)
        assert "red2.red-web.internal" in answer("red1", "10.1.0.12", server)


def test_the_service_finds_clients_by_their_link_local_addresses(two: Stack) -> None:
    """It asks from the gateway's address, and the answer is not for the gateway."""
    (local,) = re.findall(r"inet6 (fe80\S+)/", run("ip", "-n", "red2", "-6", "address", "show", "eth0"))
    until(lambda: "fd00:1::" in run("ip", "-n", "red2", "-6", "route"), "a router advertisement")
    # The advertisement may have come unasked, so only a query makes sure that the service knows the client.
    assert "10.1.0.12" in answer("red2", "red2.red-web.internal", "fd00:1::1")
    (service,) = (
        path.name for path in SERVICES.iterdir() if path.is_dir() and local in neighbours(path.name)
    )
    for known in ("REACHABLE", "none"):
        run("ip", "-n", service, "neigh", "flush", "dev", "eth0")
        if known == "none":
            run("ip", "-n", "red2", "neigh", "flush", "dev", "eth0")
        assert "10.1.0.12" in answer("red2", "red2.red-web.internal", "fd00:1::1")
        assert re.search(rf"^{local} .*lladdr", neighbours(service), re.M)


def neighbours(namespace: str) -> str:
    return run("ip", "-n", namespace, "-6", "neigh", "show")


def test_ipv6_has_its_address_by_dhcp_and_its_router_by_advertisement(two: Stack, tmp_path: Path) -> None:
    program, said = script(tmp_path)
    pidfile, leases = tmp_path / "pid", tmp_path / "leases"
    files = ("-sf", str(program), "-pf", str(pidfile), "-lf", str(leases))
    run("ip", "netns", "exec", "red1", "dhclient", "-6", "-1", *files, "eth0")
    # dhclient writes the file only after its parent process has ended.
    kill(int(until(lambda: pidfile.exists() and pidfile.read_text(), "dhclient has written its pid")))
    assert "new_ip6_address=fd00:1::11" in said.read_text()
    assert "new_dhcp6_name_servers=fd00:1::1" in said.read_text()
    until(lambda: "proto ra" in run("ip", "-n", "red1", "-6", "route", "show", "default"), "a default route")


def test_a_client_renews_without_the_daemon_after_the_service_died(two: Stack, tmp_path: Path) -> None:
    program, said = script(tmp_path)
    command = ("busybox", "udhcpc", "-f", "-i", "eth0", "-s", str(program))
    with subprocess.Popen(["ip", "netns", "exec", "red1", *command], stderr=subprocess.DEVNULL) as client:
        try:
            until(lambda: "event=bound" in said.read_text(), "a lease")
            two.kill_daemon()
            pidfiles = list(SERVICES.glob("*/pid"))
            former = {file: file.read_text() for file in pidfiles}
            assert len(former) == 3, "one for each network and bridge with endpoints of it"
            for text in former.values():
                kill(int(text))
            again = lambda file: file.exists() and file.read_text().strip() not in ("", former[file].strip())  # noqa: E731
            until(lambda: all(map(again, pidfiles)), "they run again")
            client.send_signal(signal.SIGUSR1)
            until(lambda: "event=renew" in said.read_text(), "the lease is renewed")
        finally:
            client.terminate()
            two.cli("up")


@contextmanager
def resolver(address: str) -> Iterator[list[bytes]]:
    """A resolver that answers every question with its own bytes as an answer without records."""
    asked: list[bytes] = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.bind((address, 53))

        def serve() -> None:
            while (received := sock.recvfrom(512))[0] != b"end":
                asked.append(received[0])
                sock.sendto(received[0][:2] + b"\x81\x83" + received[0][4:], received[1])

        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield asked
        finally:
            sock.sendto(b"end", (address, 53))
            thread.join()


def test_other_names_are_asked_for_by_the_host(two: Stack) -> None:
    with resolver("127.0.0.1") as asked:
        assert "NXDOMAIN" in answer("blue1", "elsewhere.example", "10.1.0.254")
    assert any(b"elsewhere" in question for question in asked)


def test_nothing_of_it_is_left(two: Stack) -> None:
    two.cli("destroy", "two", "--yes")
    assert list(SERVICES.iterdir()) == []
    assert not [path for path in Path("/run/netns").iterdir() if path.name.startswith("dhcp")]
