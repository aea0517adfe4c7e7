"""The userspace datapath drops a packet that collides with another connection, but its NAT is not full."""

import re
import socket
import struct

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import BLUE1, BLUE2, FAR, RED2, translated
from tests.support.traffic.frames import socket_in
from tests.support.traffic.packets import checksum
from tests.support.traffic.pings import pings
from tests.support.waiting import until
from vswitchctl.model.datapath_limits import PING_IDENTIFIERS, PORTLESS_NAT

pytestmark = pytest.mark.userspace_only

__all__ = ["translated"]

stack = fresh_stack


def send(namespace: str, protocol: int, payload: bytes) -> None:
    with socket_in(namespace, socket.AF_INET, socket.SOCK_RAW, protocol) as sending:
        sending.sendto(payload, (FAR, 0))


def echo_request(identifier: int) -> bytes:
    unsigned = struct.pack("!BBHHH", 8, 0, 0, identifier, 1)
    return struct.pack("!BBHHH", 8, 0, checksum(unsigned), identifier, 1)


def count_collisions(stack: Stack) -> int:
    flows = stack.json("flows", "--table", "nat_out_done", "--entity", "routers/blue")
    return sum(flow["packets"] for flow in flows if "ct_state" in flow["match"] and flow["priority"] < 190)


def full_routers(stack: Stack) -> set[str]:
    return {event["entity"] for event in stack.json("events", "--kind", "nat")}


def test_only_a_full_table_makes_a_dropped_ping_a_fault_of_the_nat(translated: Stack) -> None:
    assert pings(BLUE1, FAR) and pings(BLUE2, FAR) and pings(RED2, FAR)
    for namespace in (BLUE1, BLUE2):
        send(namespace, socket.IPPROTO_ICMP, echo_request(7))
        send(namespace, socket.IPPROTO_GRE, bytes(4))
    version = translated.vsctl("get", "Open_vSwitch", ".", "ovs_version")
    collisions = sum(limit.applies("netdev", version) for limit in (PORTLESS_NAT, PING_IDENTIFIERS))
    until(lambda: count_collisions(translated) == collisions, "the packets of the second sender are dropped")

    (red_zone,) = set(
        re.findall(r"198\.51\.100\.10,.*(zone=\d+)", appctl(translated, "dpctl/dump-conntrack"))
    )

    def is_red_reported() -> bool:
        appctl(translated, "dpctl/ct-set-limits", f"{red_zone},limit=1")  # The daemon restores its own limit.
        send(RED2, socket.IPPROTO_ICMP, echo_request(8))
        return "routers/red" in full_routers(translated)

    # The daemon reads the counters of all routers together, so it has seen blue's drops when it reports red.
    until(is_red_reported, "the full zone is reported")
    assert full_routers(translated) == {"routers/red"}
    assert (
        f"would carry a reply if {FAR} answers"
        in translated.json("trace", BLUE2, FAR, "--tcp", "80")["sentence"]
    )

    appctl(translated, "dpctl/ct-set-maxconns", "1")
    send(BLUE2, socket.IPPROTO_ICMP, echo_request(9))
    until(lambda: "routers/blue" in full_routers(translated), "the full table is reported")
