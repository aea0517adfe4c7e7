"""A NAT router announces its addresses, and reaches the systems on its outside LAN directly."""

import socket
import time
from collections import Counter
from itertools import takewhile
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outer_lan import (
    ADDRESSES,
    DESK,
    FLOATING,
    PUBLIC,
    TOPOLOGY,
    announcing,
    apply_text,
    arp_requests,
    check_announcements_and_direct_delivery,
    outer_lan,
)
from tests.support.traffic.frames import packet_socket, socket_in
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.openflow.arp_limit import MAX_REQUESTS
from vswitchctl.pipeline.tables import OUTER_LEARNED

pytestmark = pytest.mark.both_datapaths

__all__ = ["outer_lan"]


def test_neighbours_hear_announcements_and_are_reached_directly(outer_lan: Stack, tmp_path: Path) -> None:
    check_announcements_and_direct_delivery(outer_lan, tmp_path)
    assert "the flows match the topology" in outer_lan.cli("verify", "outer")
    assert outer_lan.json("trace", "inner", PUBLIC)["sentence"].endswith("would carry a reply")
    assert outer_lan.json("trace", "inner", DESK)["forth"]["unresolved"] == []
    unknown = outer_lan.json("trace", "inner", "198.51.100.77", code=1)["sentence"]
    assert "has not yet learned the MAC address of neighbour 198.51.100.77" in unknown
    assert "out by outer-up" in outer_lan.cli("flows", "--table", OUTER_LEARNED.name)
    with announcing("198.51.100.12"):
        apply_text(outer_lan, tmp_path, TOPOLOGY.replace("-198.51.100.11", "-198.51.100.12"))


def test_addresses_are_announced_when_the_uplink_gets_its_link(outer_lan: Stack, tmp_path: Path) -> None:
    inside("ip", "link", "set", "eth0", "down", namespace="isp")
    apply_text(outer_lan, tmp_path)
    time.sleep(3)  # Both announcements of the apply are lost.
    with packet_socket("desk", "eth0") as listener:
        inside("ip", "link", "set", "eth0", "up", namespace="isp")
        missing, requests = set(ADDRESSES), arp_requests(listener)
        while missing:
            missing.discard(next(requests)[1])


def test_neighbours_on_another_bridge_need_no_static_route(outer_lan: Stack, tmp_path: Path) -> None:
    text = TOPOLOGY.replace("to: default", "to: 203.0.113.0/24").replace(
        "    bridge: br-outer", "    bridge: br-far"
    )
    text = (
        text.replace("60/22}", "60/22, acls: pinged, allowed: {ip: 198.51.100.61}}")
        + """\
  br-far: {kind: bridge}
  bare:
    kind: namespace
    tenant: site
    bridge: br-far
    interfaces: {eth0: {network: wan, port_security: false}}
links: [{ends: [br-outer, br-far]}]
acls: {pinged: [{direction: in, action: allow, protocol: icmp}]}
"""
    )
    apply_text(outer_lan, tmp_path, text)
    run("ip", "-n", "public", "address", "add", "198.51.100.61/22", "dev", "eth0")
    run("ip", "-n", "bare", "address", "add", "198.51.100.62/22", "dev", "eth0")
    for address in (DESK, PUBLIC, "198.51.100.1", "198.51.100.61", "198.51.100.62"):
        until_pinged("inner", address, f"{address} replies")
    assert "the flows match the topology" in outer_lan.cli("verify", "outer")


def test_a_silent_change_of_mac_is_followed(outer_lan: Stack, tmp_path: Path) -> None:
    apply_text(outer_lan, tmp_path)
    until_pinged("inner", DESK, "the router has resolved the neighbour")
    inside("ip", "link", "set", "eth0", "address", "02:00:00:00:05:06", namespace="desk")
    fresh = "table=76,priority=2,reg0={}/0xffff,reg8=0x" + socket.inet_aton(DESK).hex()
    tag = outer_lan.ofctl("dump-flows", "br-outer", "table=76").partition("reg0=")[2].partition("/")[0]

    def replies_after_expiry() -> bool:
        outer_lan.ofctl("--strict", "del-flows", "br-outer", fresh.format(tag))
        return " 0 received" not in inside(
            "ping", "-c2", "-i0.5", "-W1", DESK, namespace="inner", check=False
        )

    until(replies_after_expiry, "the router has refreshed the stale entry")


def test_a_scan_causes_few_arp_requests_and_no_entries(outer_lan: Stack, tmp_path: Path) -> None:
    with announcing(*ADDRESSES):
        apply_text(outer_lan, tmp_path)
    with (
        packet_socket("desk", "eth0") as listener,
        socket_in("inner", socket.AF_INET, socket.SOCK_DGRAM) as scanner,
    ):
        start = time.monotonic()
        for number in range(700):
            for address in ("198.51.100.99", f"198.51.{101 + number // 256}.{number % 256}"):
                scanner.sendto(b"", (address, 9))
                time.sleep(0.001)
        until_pinged("inner", DESK, "the router resolves a neighbour after the scan")
        intervals = int(time.monotonic() - start) + 1
        requests = Counter(
            takewhile(lambda target: target != DESK, (target for _, target in arp_requests(listener)))
        )
    del requests["198.51.100.1"]  # The health monitor probes the next hop.
    assert 0 < requests["198.51.100.99"] <= intervals
    assert requests.total() <= MAX_REQUESTS * intervals
    assert outer_lan.ofctl("dump-flows", "br-outer", "table=76").count("priority=1,") == 2


def test_neighbours_are_reached_while_the_daemon_is_stopped(outer_lan: Stack, tmp_path: Path) -> None:
    apply_text(outer_lan, tmp_path)
    until_pinged("inner", "198.51.100.1", "the router has resolved its next hop")
    outer_lan.kill_daemon()
    try:
        assert pings("inner", PUBLIC)
        assert pings("desk", FLOATING), "the switch learns from the neighbour's own ARP request"
        assert pings("inner", DESK)
        inside("ip", "address", "add", "198.51.100.51/22", "dev", "lan", namespace="isp")
        assert pings("inner", "198.51.100.51"), "the next hop receives packets for an unresolved address"
    finally:
        outer_lan.cli("up")
