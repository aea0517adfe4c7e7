"""Which dropped packets are shown, how often, and what Open vSwitch is asked to leave out."""

from typing import Any

import pytest

from tests.support.samples.dropped_packets import entered, names
from vswitchctl.diagnostics.tracing.entry import sender_at
from vswitchctl.diagnostics.tracing.live_drops import (
    POLL_INTERVAL,
    DroppingFlow,
    PreviousDump,
    headers_of_drop,
    is_flood_without_receivers,
    is_reply_to_probe,
    shared_headers,
)
from vswitchctl.diagnostics.tracing.live_filter import LiveFilter
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.views.trace import LiveQuery
from vswitchctl.pipeline.datapath_text import Megaflow
from vswitchctl.pipeline.tables import GATEWAY, OUTPUT, PORT_SECURITY, Table
from vswitchctl.pipeline.trace_text import Traced, TraceStep

DATAPATH = {("netdev", 11): ("br-a", "a-if", 1), ("netdev", 13): ("br-a", "lan-if", 3)}


@pytest.mark.parametrize(
    ("query", "text", "large"),
    [
        ({}, "", None),
        ({"packet": "arp"}, "arp", None),
        ({"source": "a"}, "in_port=11", None),
        ({"source": "a-if", "packet": "tcp,ip_src=10.1.0.1"}, "ip,in_port=11", None),
        ({"source": "c"}, "in_port=13", None),
        ({"source": "br-a", "packet": "in_port=1,ip"}, "ip,in_port=11", None),
        ({"source": "a", "packet": "ip_src=10.1.0.1,ip_dst=10.1.0.2"}, "ip,in_port=11",
         "ip,in_port=11,nw_src=10.1.0.1,nw_dst=10.1.0.2"),
        ({"source": "a", "packet": "ip_src=10.1.0.0/24,ip_dst=10.1.0.2"}, "ip,in_port=11", None),
        ({"packet": "ipv6_src=fd00::1,ipv6_dst=fd00::2"}, "ipv6", None),
        ({"source": "a", "packet": "ipv6_src=fd00::1,ipv6_dst=fd00::2"}, "ipv6,in_port=11",
         "ipv6,in_port=11,ipv6_src=fd00::1,ipv6_dst=fd00::2"),
    ],
)  # fmt: skip
def test_what_open_vswitch_leaves_out(query: dict[str, Any], text: str, large: str | None) -> None:
    """large: of a large cache, which is read only where that leaves out nearly all."""
    wanted = LiveFilter(names(), LiveQuery(**query))
    assert wanted.text("netdev", DATAPATH, large=False) == text
    assert wanted.narrow == (large is not None)
    if large:
        assert wanted.text("netdev", DATAPATH, large=True) == large


def test_over_a_link_that_is_no_patch_a_packet_has_another_port() -> None:
    wanted = LiveFilter(names("system"), LiveQuery(source="a", packet="ip_src=10.1.0.1,ip_dst=10.1.0.2"))
    assert wanted.text("netdev", DATAPATH, large=False) == "ip" and not wanted.narrow
    assert LiveFilter(names("system"), LiveQuery(source="wan")).text("netdev", DATAPATH, large=False) == ""


PACKET = {"icmp": "", "dl_src": "02:00:00:00:00:01", "nw_src": "10.1.0.1", "nw_dst": "10.1.0.2"}


@pytest.mark.parametrize(
    ("query", "where", "fits"),
    [
        ({}, "a", True), ({"source": "a"}, "a", True), ({"source": "a"}, "b", False),
        ({"source": "a"}, "p-ab", True), ({"source": "c"}, "lan0", False), ({"source": "lan0"}, "lan0", True),
        ({"to": "b"}, "a", True), ({"to": "c"}, "a", False), ({"to": "10.1.0.2"}, "a", True),
        ({"to": "10.1.0.3"}, "a", False), ({"packet": "tcp"}, "a", False),
        ({"packet": "icmp,ip_src=10.1.0.0/24"}, "a", True),
    ],
)  # fmt: skip
def test_which_packets_are_wanted(query: dict[str, Any], where: str, fits: bool) -> None:
    assert LiveFilter(names(), LiveQuery(**query)).fits(PACKET, entered(where)) == fits


def test_a_header_that_the_cache_does_not_tell_may_be_any() -> None:
    wanted = LiveFilter(names(), LiveQuery(source="a", to="b", packet="icmp,icmp_type=8"))
    assert wanted.fits({"icmp": ""}, entered("a"))


@pytest.mark.parametrize(
    ("query", "fits"),
    [
        ({"packet": "ip_src=10.1.0.66"}, True), ({"packet": "ip_src=10.1.0.130"}, False),
        ({"to": "10.1.0.2"}, True), ({"to": "10.1.1.2"}, False), ({"to": "fd00::2"}, False),
        ({"source": "a", "to": "b"}, True), ({"source": "b"}, False),
    ],
)  # fmt: skip
def test_of_a_header_that_the_cache_tells_in_part_that_part_counts(query: dict[str, Any], fits: bool) -> None:
    packet = {**PACKET, "nw_src": "10.1.0.64/26", "nw_dst": "10.1.0.0/24"}
    assert LiveFilter(names(), LiveQuery(**query)).fits(packet, entered("a")) == fits


KEY = (
    "recirc_id(0),in_port(11),eth(src=02:00:00:00:00:01,dst=02:00:00:00:00:02/00:00:00:00:00:00),eth_type(0x0800),"
    "ipv4(src=10.1.0.64/255.255.255.192,dst=10.1.0.2/0.0.0.0,proto=1/0,tos=0/0,ttl=64/0,frag=no)"
)
TRACED = Traced(
    (
        "icmp,in_port=1,dl_src=02:00:00:00:00:01,dl_dst=00:00:00:00:00:00,nw_src=10.1.0.64,nw_dst=0.0.0.0,nw_tos=0"
    ),
    *("", (), (), (), frozenset()),
)


def test_the_kernels_datapath_tells_a_subnet_and_not_an_address_that_nothing_used() -> None:
    flow = Megaflow("u", KEY, 11, 0, 1, "drop")
    kernels, own = (
        headers_of_drop(DroppingFlow(kind, flow, 1, 1, 1), TRACED) for kind in ("system", "netdev")
    )
    assert kernels == {"ip": "", "dl_src": "02:00:00:00:00:01", "nw_src": "10.1.0.64/26"}
    assert own["nw_src"] == "10.1.0.64" and "nw_dst" in own, "the userspace one has the first packet's"
    assert shared_headers(flow, TRACED) == kernels


@pytest.mark.parametrize(
    ("state", "connection_port", "port"),
    [("new|trk", "22", "22"), ("new|trk", "0/0x8000", "0/0x8000"), ("est|rpl|trk", "22", "0/0x8000")],
)
def test_the_kernel_records_a_blocked_port_in_the_connection(
    state: str, connection_port: str, port: str
) -> None:
    key = f"ct_tuple4(proto=6,tp_src=0/0,tp_dst={connection_port}),tcp(src=0/0,dst=0/0x8000)"
    traced = Traced(f"ct_state={state},tcp,tp_src=0,tp_dst=0", "", (), (), (), frozenset())
    dropping = DroppingFlow("system", Megaflow("u", key, 11, 0, 1, "drop"), 1, 1, 1)
    assert headers_of_drop(dropping, traced) == {"tcp": "", "tcp_dst": port}


def flooded(*ports: int, to: str = "33:33:00:00:00:02", priority: int = 90) -> Traced:
    """A router solicitation that table flood copies to these ports."""
    actions = tuple(part for port in ports for part in (f"load:{port:#x}->reg1[]", "resubmit(,120)"))
    steps = (
        TraceStep("br-a", 80, "", 90, 0, ("goto_table:82",)),
        TraceStep("br-a", 82, "", priority, 0, actions),
    )
    return Traced(f"icmp6,in_port=1,dl_dst={to},icmp_type=133", "", steps, (), (), frozenset())


def test_a_flood_in_a_network_without_another_port_is_no_drop() -> None:
    assert is_flood_without_receivers(flooded(1), 1)
    assert not is_flood_without_receivers(flooded(1, 2), 1), "what was for port 2 was dropped"
    assert not is_flood_without_receivers(flooded(2), 1)
    assert not is_flood_without_receivers(flooded(1, to="02:00:00:00:00:09"), 1), "a MAC that no port has"
    assert not is_flood_without_receivers(flooded(priority=0), 1), "from outside the tree"
    assert not is_flood_without_receivers(TRACED, 1), "it came to no flood"


@pytest.mark.parametrize(
    ("packet", "receiver", "table", "is_reply"),
    [
        ("arp,arp_op=2", "01", OUTPUT, True),
        ("icmp6,icmp_type=136", "01", OUTPUT, True),
        ("arp,arp_op=2", "02", GATEWAY, True),
        ("arp,arp_op=2", "01", PORT_SECURITY, False),
        ("arp,arp_op=2", "02", OUTPUT, False),
        ("arp,arp_op=1", "02", GATEWAY, False),
        ("tcp", "01", OUTPUT, False),
    ],
)
def test_the_reply_to_a_probe_is_no_drop_unless_port_security_refuses_it(
    packet: str, receiver: str, table: Table, is_reply: bool
) -> None:
    flow = f"{packet},dl_src=02:00:00:00:00:01,dl_dst=02:00:00:00:00:{receiver}"
    steps = (TraceStep("br-a", table.id, "", 100, 0, ()),)
    assert is_reply_to_probe(Traced(flow, "", steps, (), (), frozenset())) == is_reply


@pytest.mark.parametrize(
    ("query", "error", "message"),
    [
        ({"packet": "in_port=1"}, UserError, "in_port requires a bridge as the source"),
        ({"source": "nobody"}, NotFound, "endpoint 'nobody' does not exist"),
        ({"to": "nobody"}, NotFound, "endpoint 'nobody' does not exist"),
        ({"source": "br-a"}, UserError, "needs the port through which the packet enters bridge"),
        ({"source": "br-a", "packet": "in_port=99"}, NotFound, "has no port '99'"),
        ({"packet": "nw_scr=1"}, UserError, "did you mean"),
    ],
)
def test_what_makes_no_sense_is_refused(query: dict[str, Any], error: type[Exception], message: str) -> None:
    with pytest.raises(error, match=message):
        LiveFilter(names(), LiveQuery(**query))


def test_what_is_behind_a_port() -> None:
    assert (entered("a").end, entered("a").is_endpoint, entered("a").tenant) == ("a:eth0", True, "red")
    assert (entered("lan0").owner.entity, entered("lan0").network) == ("nodes/lan0", "lan")
    assert (entered("eth9").end, entered("eth9").network, entered("eth9").is_endpoint) == ("wan", "", False)
    assert (entered("p-ab").end, entered("p-ab").owner.entity) == ("br-b", "links/br-a--br-b")
    assert sender_at(names(), "br-a", 99) is None and sender_at(names(), "theirs", 1) is None


def flow(packets: int, ufid: str = "x") -> Megaflow:
    return Megaflow(ufid, "", 11, 0, packets, "drop")


def grown(look: PreviousDump, now: float, *flows: Megaflow) -> list[tuple[str, int, int, float]]:
    return [
        (one.flow.ufid, one.packets, one.total, one.seconds) for one in look.new("netdev", iter(flows), now)
    ]


def test_what_was_dropped_before_is_not_dropped_now() -> None:
    look = PreviousDump({})
    assert grown(look, 0.0, flow(1000)) == []
    assert grown(look, 2.0, flow(1000)) == []
    assert grown(look, 4.0, flow(1010)) == [("x", 10, 10, 2.0)]
    assert grown(look, 5.0, flow(1015), flow(0, "new")) == [("x", 5, 15, 1.0), ("new", 1, 1, 1.0)]
    assert grown(look, 5.1, flow(1015), flow(3, "new")) == [("new", 3, 4, POLL_INTERVAL)]
    assert grown(look, 6.0, flow(2)) == [("x", 3, 18, POLL_INTERVAL)], "made anew: it and the first packet"
    assert look.new("system", iter([flow(5)]), 7.0) == [], "another datapath is looked at for the first time"
