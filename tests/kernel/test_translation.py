"""Address translation on the kernel's datapath, with real packets: out, in, to a neighbour, and errors."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import (
    BLUE1,
    FAR,
    RED1,
    RED2,
    asks,
    check_inside_sources_are_dropped,
    server,
    translated,
)
from tests.support.scenarios.nat_timeouts import check_idle_udp_connection
from tests.support.traffic.pings import ping, pings

__all__ = ["translated"]


def test_the_kernel_translates_in_both_directions(translated: Stack) -> None:
    assert translated.json("show", "hosts")[0]["datapath"] == "system"
    with server("far"), server(RED1), server(BLUE1):
        for client, address in ((RED1, "198.51.100.11"), (RED2, "198.51.100.10"), (BLUE1, "198.51.100.20")):
            assert asks(client, f"{FAR}:80", f"{FAR}:53", patience=30) == [f"far saw {address}"] * 2
            assert pings(client, FAR)
        assert asks("far", "198.51.100.11:80", "198.51.100.20:8080", patience=30) == [
            f"{RED1} saw {FAR}",
            f"{BLUE1} saw {FAR}",
        ]
        assert asks(RED2, "198.51.100.11:80", patience=30) == [f"{RED1} saw 198.51.100.10"]
    assert "From 198.51.100.1 icmp_seq=1 Time to live exceeded" in ping(RED2, FAR, "-t", "2")
    assert "Frag needed and DF set (mtu = 1200)" in ping(RED2, FAR, "-M", "do", "-s", "1300")
    assert "From 203.0.113.1 " in ping("far", "198.51.100.11", "-t", "1")


def test_the_kernel_drops_inside_sources_and_keeps_udp_mappings(translated: Stack, tmp_path: Path) -> None:
    check_inside_sources_are_dropped()
    check_idle_udp_connection(translated, tmp_path, silence=0)
