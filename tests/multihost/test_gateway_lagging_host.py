"""The guests of a host that applies a change late must end up with the gateway on their own bridge."""

import json
import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.lab.nat_site import FLOATING, SERVER, NatSite
from tests.support.waiting import until
from vswitchctl.model.document.derived_macs import gateway_mac, lan_gateway_mac
from vswitchctl.reconcile.announcer import ANNOUNCE_INTERVAL
from vswitchctl.runtime.time_scale import scaled

TOPOLOGY = """
name: site
hosts: [hv1, hv2]
networks:
  db: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
  outside: {subnets: 198.51.100.0/24, gateway: 198.51.100.10}
routers:
  edge:
    networks: [db]
    outside: outside
    nat: 198.51.100.10
    floating: {198.51.100.11: public}
    routes: [{to: default, via: 198.51.100.1}]
nodes:
  rack: {kind: lan, interface: eno2, trunk: {outside: 100, db: 102}, hosts: all}
  guest: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.11/24}}}
  neighbour: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: db, ip: 10.2.0.12/24}}}
  public:
    kind: namespace
    bridge: br-hv2
    interfaces: {eth0: {network: db, ip: [10.2.0.13/24, "fd00:2::13/64"]}}
"""
RENUMBERED = TOPOLOGY.replace('[10.2.0.1, "fd00:2::1"]', '[10.2.0.254, "fd00:2::fe"]')
GATEWAYS = ("10.2.0.1", "fd00:2::1")
ACTIVE = "hv1"
LAGGING = "hv2"
SHARED_MAC = gateway_mac("site", "db")
LAN_MAC = lan_gateway_mac("site", "db", f"rack-br-{ACTIVE}")


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatSite]:
    with NatSite(tmp_path_factory.mktemp("lagging"), TOPOLOGY).running() as lab:
        lab.connect_router()
        lab.wait_for_active(ACTIVE, "db")
        # The entries stay confirmed, as they do in a guest with a busy TCP connection.
        for family in ("ipv4", "ipv6"):
            in_guest(lab, "sysctl", "-qw", f"net.{family}.neigh.eth0.base_reachable_time_ms=7200000")
            # An announcement makes an entry stale, and Linux deletes those if other labs fill its table.
            in_guest(lab, "sysctl", "-qw", f"net.{family}.neigh.eth0.gc_stale_time=7200")
        for gateway in GATEWAYS:
            in_guest(lab, "ping", "-c1", "-W5", gateway)
        yield lab


def in_guest(lab: NatSite, *argv: str) -> str:
    return lab.run(LAGGING, "ip", "netns", "exec", "public", *argv)


def guest_uses(lab: NatSite, mac: str) -> bool:
    entries = in_guest(lab, "ip", "neigh", "show", "dev", "eth0")
    return all(f"{gateway} lladdr {mac}" in entries for gateway in GATEWAYS)


def assert_repaired(lab: NatSite) -> None:
    until(lambda: lab.in_sync(LAGGING), "the host has caught up")
    until(lambda: guest_uses(lab, SHARED_MAC), "the guest uses its local gateway", scaled(4))
    until(lambda: lab.site.pings("router", FLOATING), "the floating IP works")
    in_guest(lab, "ping", "-c1", "-W5", SERVER)


@contextmanager
def frozen_daemon(lab: NatSite) -> Iterator[None]:
    daemon = lab.machine(LAGGING).processes()["daemon"]
    os.kill(daemon, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(daemon, signal.SIGCONT)


def test_a_guest_unlearns_the_active_host_when_its_own_host_catches_up(lab: NatSite) -> None:
    assert guest_uses(lab, SHARED_MAC)
    lab.apply(RENUMBERED)
    with frozen_daemon(lab):
        lab.run(ACTIVE, "vswitchctl", "rollback", "site", "--yes", "--no-wait")
        until(lambda: guest_uses(lab, LAN_MAC), "the announcements reach the guest")
    assert_repaired(lab)


def test_hosts_that_disagree_on_a_floating_ip_do_not_pass_its_packets_around_for_ever(lab: NatSite) -> None:
    def count_frames() -> int:
        (link,) = json.loads(lab.site.run("ip", "--json", "--stats", "link", "show", "uplink1-0"))
        return int(link["stats64"]["rx"]["packets"])

    endpoint = (
        f"{{kind: namespace, bridge: br-{ACTIVE}, interfaces: {{eth0: {{network: db, ip: 10.2.0.14/24}}}}}}"
    )
    lab.apply(TOPOLOGY.replace(": public}", ": other}") + f"  other: {endpoint}\n")
    until(lambda: lab.site.pings("router", FLOATING), "the floating IP is on the active host")
    with frozen_daemon(lab):
        lab.run(ACTIVE, "vswitchctl", "rollback", "site", "--yes", "--no-wait")
        until(lambda: not lab.site.pings("router", FLOATING), "each host leaves the address to the other")
        time.sleep(scaled(1))
        before = count_frames()
        time.sleep(1)
        assert count_frames() - before < 200, "only heartbeats are left"
    assert_repaired(lab)


def test_a_starting_daemon_corrects_what_its_guests_have_learned(lab: NatSite) -> None:
    # Let the repetition of an earlier announcement pass.
    time.sleep(ANNOUNCE_INTERVAL + 1)
    for gateway in GATEWAYS:
        in_guest(lab, "ip", "neigh", "replace", gateway, "lladdr", LAN_MAC, "dev", "eth0", "nud", "reachable")
    assert not lab.site.pings("router", FLOATING)
    assert guest_uses(lab, LAN_MAC)
    lab.run(LAGGING, "vswitchctl", "restart")
    assert_repaired(lab)
