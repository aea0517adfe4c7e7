"""Packets of traces: what is given, and what is taken for granted."""

from typing import Any

import pytest

from tests.support.samples.dropped_packets import entered, names
from vswitchctl.diagnostics.flows.packet_fields import parse_headers
from vswitchctl.diagnostics.tracing.entry import find_sender
from vswitchctl.diagnostics.tracing.packet import OUTSIDE_MAC, first_packet, with_vlan_network
from vswitchctl.errors import UserError
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.pipeline.trace_text import flow_text

A, B = "02:00:00:00:00:01", "02:00:00:00:00:02"


def packet(source: str, to: str | None, packet: str = "", **asked: Any) -> str:
    request = TraceRequest(source=source, to=to, packet=packet, **asked)
    given = parse_headers(packet)
    there = None if to is None else find_sender(names(), to)
    return flow_text(first_packet(request, given, with_vlan_network(entered(source), given), there).fields)


@pytest.mark.parametrize(
    ("arguments", "asked", "expected"),
    [
        (("a", "b"), {}, f"icmp,dl_src={A},dl_dst={B},nw_src=10.1.0.1,nw_dst=10.1.0.2,nw_ttl=64,icmp_type=8"),
        (("a", "b", "ip_src=10.1.0.66"), {"protocol": "tcp", "port": 80},
         f"tcp,dl_src={A},dl_dst={B},nw_src=10.1.0.66,nw_dst=10.1.0.2,nw_ttl=64,tcp_src=50000,tcp_dst=80"),
        (("a", "b", "udp,udp_dst=53"), {},
         f"udp,dl_src={A},dl_dst={B},nw_src=10.1.0.1,nw_dst=10.1.0.2,nw_ttl=64,udp_src=50000,udp_dst=53"),
        (("a", "b", "ip,nw_proto=47"), {},
         f"ip,dl_src={A},dl_dst={B},nw_src=10.1.0.1,nw_dst=10.1.0.2,nw_ttl=64,nw_proto=47"),
        (("a", "b", "ipv6_dst=fe80::ff:fe00:2"), {},
         f"icmp6,dl_src={A},dl_dst={B},ipv6_src=fe80::ff:fe00:1,ipv6_dst=fe80::ff:fe00:2,nw_ttl=64,"
         "icmpv6_type=128"),
        (("a", "b"), {"protocol": "any"}, f"dl_src={A},dl_dst={B},dl_type=0x88b5"),
        (("a", None, "arp,arp_op=1"), {}, f"arp,dl_src={A},dl_dst=ff:ff:ff:ff:ff:ff,arp_op=1"),
        (("wan", "a", "ip_src=10.1.0.9"), {"protocol": "tcp", "port": 80},
         f"tcp,dl_vlan=100,dl_src={OUTSIDE_MAC},dl_dst={A},nw_src=10.1.0.9,nw_dst=10.1.0.1,nw_ttl=64,"
         "tcp_src=50000,tcp_dst=80"),
        (("lan0", "a", "ip_src=10.1.0.9"), {},
         f"icmp,dl_src={OUTSIDE_MAC},dl_dst={A},nw_src=10.1.0.9,nw_dst=10.1.0.1,nw_ttl=64,icmp_type=8"),
        (("p-ab", "a", "ip_src=10.1.0.2,dl_src=02:00:00:00:00:02"), {},
         f"icmp,dl_vlan=1,dl_src={B},dl_dst={A},nw_src=10.1.0.2,nw_dst=10.1.0.1,nw_ttl=64,icmp_type=8"),
    ],
)  # fmt: skip
def test_a_packet(arguments: tuple[str, ...], asked: dict[str, Any], expected: str) -> None:
    assert sorted(packet(*arguments, **asked).split(",")) == sorted(expected.split(","))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("wan", None, "ip_src=10.1.0.9,ip_dst=10.1.0.1"), "needs a VLAN tag"),
        (("wan", "a"), "needs a source IP address"),
        (("lan0", None, "ip_src=10.1.0.9,ip_dst=10.1.0.77"), "needs a destination MAC address"),
        (("a", None), "the packet needs a destination;"),
        (("a", "b", "tcp"), "the tcp packet needs a destination port"),
    ],
)
def test_what_is_missing_is_asked_for(arguments: tuple[str, ...], message: str) -> None:
    with pytest.raises(UserError, match=message):
        packet(*arguments)
