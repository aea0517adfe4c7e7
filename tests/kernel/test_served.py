"""DHCP and DNS on the kernel's datapath."""

import subprocess
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.dhcp import answer, leased
from tests.support.scenarios.service_isolation import (
    VICTIM,
    apply_network,
    decline_frame,
    forwarded_to_victim,
    send_to_service,
)
from tests.support.traffic.dhcp_clients import Dhcp6Client, lease_ipv4
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import PATIENCE, until

pytestmark = pytest.mark.ci

TOPOLOGY = """
name: served
tenants: {red: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: true}
routers: {edge: {tenant: red, networks: [web]}}
nodes:
  br-a: {kind: bridge}
  web1: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
links: [{ends: ["web1:eth0", br-a]}]
"""


def test_a_client_has_its_lease_and_names(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "served.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    try:
        until_addressed("web1")
        assert {view["datapath"] for view in stack.json("show", "hosts")} == {"system"}
        assert leased("web1", tmp_path)["ip"] == "10.1.0.11"
        assert "10.1.0.11" in answer("web1", "web1.web.internal", "10.1.0.1")
        ready = lambda: "10.1.0.11" in answer("web1", "web1.web.internal", "fd00:1::1")  # noqa: E731
        until(ready, "by IPv6, for which web1 and the service take an address first (RFC 4862)")
        assert "system@" in run("ovs-dpctl", "show")
    finally:
        stack.cli("destroy", "served", "--yes")


@pytest.mark.full
def test_each_dhcp_reply_has_a_finished_checksum(stack: Stack, tmp_path: Path) -> None:
    """The first reply passes through ovs-vswitchd, which finishes its checksum in any case."""
    file = tmp_path / "served.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    capture = ["ip", "netns", "exec", "web1", "tcpdump", "-Zroot", "-nvv", "-c4", "-ieth0", "udp src port 67"]
    with subprocess.Popen(capture, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tcpdump:
        try:
            assert "listening" in tcpdump.stderr.readline()
            for _ in range(2):
                assert lease_ipv4("web1") == "10.1.0.11"
            assert tcpdump.communicate(timeout=PATIENCE)[0].count("udp sum ok") == 4
        finally:
            tcpdump.kill()


@pytest.mark.full
def test_the_service_forwards_nothing_and_guards_its_leases(stack: Stack, tmp_path: Path) -> None:
    service = apply_network(stack, tmp_path, acls=False)
    run("ip", "netns", "exec", service.namespace, "sysctl", "-qw", "net.ipv4.ip_forward=1")
    assert forwarded_to_victim(service) == set()
    send_to_service(service, decline_frame(VICTIM))
    assert lease_ipv4(VICTIM.namespace) == VICTIM.ip
    client = Dhcp6Client(VICTIM.namespace)
    assert client.lease() == VICTIM.ip6
    client.release(VICTIM.ip6)
    assert Dhcp6Client(VICTIM.namespace).lease() == VICTIM.ip6
