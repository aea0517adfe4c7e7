"""One routed network of both IP versions on the kernel's datapath: gateways, path MTU, a restart.

All tests share it, for each change takes long where the machine is emulated.
"""

import signal
import subprocess
from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.path_mtu import DESK, GATEWAY, VERSIONS, learns_path_mtu
from tests.support.traffic.pings import pings, unanswered, until_addressed
from tests.support.waiting import until

TOPOLOGY = """
name: site
tenants: {red: {}}
networks:
  san: {tenant: red, mtu: 9000, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  lan: {tenant: red, mtu: 1500, subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
routers: {r: {tenant: red, networks: [san, lan]}}
nodes:
  br-l: {kind: bridge}
  br-r: {kind: bridge}
  store:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: san, ip: [10.1.0.11/24, "fd00:1::11/64"]}}
  desk:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: lan, ip: [10.2.0.11/24, "fd00:2::11/64"]}}
links:
  - {ends: ["store:eth0", br-l]}
  - {ends: ["desk:eth0", br-r]}
  - {ends: [br-l, br-r]}
"""


@pytest.fixture(scope="module")
def site(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("site") / "site.yaml"
    file.write_text(TOPOLOGY)
    shared.apply(file)
    until_addressed("store", "desk")
    yield shared
    shared.cli("destroy", "site", "--yes")


def test_the_kernel_forwards(site: Stack) -> None:
    assert {view["datapath"] for view in site.json("show", "hosts")} == {"system"}
    assert pings("store", DESK[0])
    assert "eth_type(0x0800)" in run("ovs-dpctl", "dump-flows"), (
        "the kernel itself has flows of these packets"
    )


@VERSIONS
def test_hosts_reach_their_gateway_and_what_is_behind_it(site: Stack, version: int) -> None:
    assert pings("store", GATEWAY[version])
    assert pings("store", DESK[version])


@VERSIONS
def test_a_sender_is_told_the_path_mtu_and_then_gets_through(site: Stack, version: int) -> None:
    learns_path_mtu(version)


def test_a_restart_of_the_daemon_loses_no_packet(site: Stack) -> None:
    """Though hosts have learned path MTUs, which the kernel shows among their routes."""
    argv = ["ip", "netns", "exec", "store", "ping", "-i", "0.05", DESK[0]]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as pinging:
        assert pinging.stdout is not None and "PING" in pinging.stdout.readline()
        try:
            site.kill_daemon()
            site.cli("up")
            until(lambda: site.in_sync("site"), "in sync")
            assert pings("store", DESK[0])
        finally:
            pinging.send_signal(signal.SIGINT)
        said = pinging.stdout.read()
    assert not unanswered(said), said
