"""What Open vSwitch 3.1 printed of its cache for real, parsed; and text that no Open vSwitch prints."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.pipeline.datapath_text import (
    Megaflow,
    parse_flows,
    parse_ports,
    parse_sizes,
    partly_masked,
    wildcarded,
)
from vswitchctl.pipeline.trace_text import vlan_of

KEY = (
    "skb_priority(0/0),skb_mark(0/0),ct_state(0x21/0x1e),ct_zone(0x2/0),ct_mark(0/0x1),ct_label(0/0),"
    "ct_tuple4(src=10.1.0.22/0.0.0.0,dst=10.1.0.21/0.0.0.0,proto=1/0,tp_src=8/0,tp_dst=0/0),recirc_id(0x1),"
    "dp_hash(0/0),in_port(2),packet_type(ns=0,id=0),eth(src=02:aa:6d:76:21:aa/00:00:00:00:00:00,"
    "dst=02:aa:97:dc:24:6d),eth_type(0x0800),ipv4(src=10.1.0.22/0.0.0.0,dst=10.1.0.21/255.255.255.0,"
    "proto=1/0,tos=0/0,ttl=64/0,frag=no),icmp(type=8/0,code=0/0)"
)
UFID = "e2b775aa-5744-4d6e-92e2-871b335d8e7e"


def line(actions: str = "drop", key: str = KEY, used: str = "0.198s") -> str:
    return (
        f"ufid:{UFID}, {key}, packets:37, bytes:3626, used:{used}, dp:ovs, actions:{actions}, "
        "dp-extra-info:miniflow_bits(4,1)"
    )


def test_a_flow_of_the_cache() -> None:
    assert list(parse_flows([line()])) == [Megaflow(UFID, KEY, 2, 2, 37, "drop")]
    (made,) = parse_flows([line(used="never").replace("dp:ovs", "flags:S, offloaded:yes, dp:tc")])
    assert made.actions == "drop" and made.packets == 37


@pytest.mark.parametrize(
    ("actions", "drops"),
    [
        ("drop", True),
        ("2", False),
        ("ct(zone=2),recirc(0x1)", False),
        ("ct(commit,zone=1,mark=0x1/0x1)", True),
        ("ct_clear,set(eth(src=02:00:00:00:00:01)),meter(3),drop", True),
        ("ct(commit,zone=1),ct_clear,5", False),
        ("userspace(pid=0,controller(reason=1,dont_send=0,continuation=1,recirc_id=7,rule_cookie=0x76,"
         "controller_id=0,max_len=65535))", True),
        ("userspace(pid=0,slow_path(action))", False),
        ("push_vlan(vid=1,pcp=0),3", False),
        ("clone(ct(commit,zone=1),2)", False),
        ("check_pkt_len(size=200,gt(drop),le(5))", False),
        ("check_pkt_len(size=1514,gt(userspace(pid=0,controller(reason=1))),le(ct_clear,2))", False),
        ("check_pkt_len(size=1514,gt(userspace(pid=0,controller(reason=1))),le(ct_clear,drop))", True),
        ("tnl_pop(4)", False),
        ("hash(l4(0)),recirc(0x3)", False),
    ],
)  # fmt: skip
def test_what_goes_nowhere(actions: str, drops: bool) -> None:
    (found,) = parse_flows([line(actions)])
    assert found.drops == drops


@pytest.mark.parametrize(
    "forged",
    [
        line().replace("in_port(2)", "in_port(eth0),in_port(evil)"),
        line(key=KEY.replace("in_port(2),", "")),
        line().replace("packets:37", "packets:-1"),
        line().replace(UFID, "x"),
        line(key=KEY + " ; rm"),
        line(key=KEY + '"\n'),
        line() + "\nmore",
        "flow-dump from the main thread:",
        "",
    ],
)
def test_lines_of_another_form_are_none(forged: str) -> None:
    assert list(parse_flows([forged])) == []


@given(st.text() | st.text(alphabet="ufid:-0123456789abcdef, in_port()/packets actions:drop\n"))
def test_any_text_is_read_without_an_error(noise: str) -> None:
    for flow in parse_flows([noise, line(noise), f"ufid:{UFID}, {noise}"]):
        assert isinstance(flow.drops, bool)
    parse_ports(noise)
    parse_sizes(noise)
    wildcarded(noise)
    partly_masked(noise)


def test_headers_that_the_cache_does_not_look_at() -> None:
    """The kernel's datapath gives zeroes for them, which no packet had."""
    assert wildcarded(KEY) == {
        "dl_src",
        "nw_src",
        "nw_proto",
        "nw_ttl",
        "icmp_type",
        "icmp_code",
        "icmpv6_type",
        "icmpv6_code",
    }


SIX = (
    "recirc_id(0),dp_hash(0/0),skb_priority(0/0),in_port(3),skb_mark(0/0),ct_state(0/0),ct_zone(0/0),ct_mark(0/0),"
    "ct_label(0/0),eth(src=02:00:00:00:00:01,dst=33:33:00:00:00:00/ff:ff:00:00:00:00),eth_type(0x86dd),"
    "ipv6(src=2001:db8::40/ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffc0,dst=2001:db8::12/::ffff,label=0/0,proto=58,"
    "tclass=0/0,hlimit=255/0,frag=no),key32(00 00/00 00),icmpv6(type=135,code=0),nd(target=2001:db8::12/::)"
)
"""Of Linux 6.1."""


@pytest.mark.parametrize("unnamed", ["key32(00 00/00 00)", "key32(01)", "key33()", "key7(0a 0b 0c/ff ff ff)"])
def test_a_key_without_a_name_is_left_out_of_what_open_vswitch_is_asked(unnamed: str) -> None:
    (found,) = parse_flows([line(key=SIX.replace("key32(00 00/00 00)", unnamed))])
    assert found.key == SIX.replace("key32(00 00/00 00),", "")
    assert found.drops and found.port == 3


def test_headers_of_which_the_cache_looks_at_a_part() -> None:
    assert partly_masked(KEY) == {"nw_dst": "24"}
    assert partly_masked(SIX) == {"dl_dst": "ff:ff:00:00:00:00", "ipv6_src": "122", "ipv6_dst": ""}


def test_sizes_and_ports() -> None:
    sizes = (
        "netdev@ovs-netdev:\n  flows         : (current 196054) (avg 192644) (max 196054) (limit 300000)\n"
        "  dump duration : 205ms\n  ufid enabled : true\n\n  5: (keys 196054)\nsystem@ovs-system:\n"
        "  flows         : (current 7) (avg 6) (max 7) (limit 10000)\n"
    )
    assert parse_sizes(sizes) == {"netdev": 196054, "system": 7}
    ports = (
        "netdev@ovs-netdev: hit:16 missed:7\n  br-a:\n    br-a 65534/1: (tap)\n    va 1/2: (system)\n"
        "    patch-1 5/none: (patch: peer=patch-2)\n  br-b:\n    vb 2/3: (system)\n"
        "system@ovs-system: hit:0 missed:0\n  br-k:\n    eth0 1/2: (system)\n"
    )
    assert parse_ports(ports) == {
        ("netdev", 1): ("br-a", "br-a", 65534),
        ("netdev", 2): ("br-a", "va", 1),
        ("netdev", 3): ("br-b", "vb", 2),
        ("system", 2): ("br-k", "eth0", 1),
    }


def test_the_tag_of_a_flow() -> None:
    assert vlan_of("icmp,in_port=1,dl_vlan=7,dl_vlan_pcp=0,vlan_tci1=0x0000,dl_src=02:00:00:00:00:01") == "7"
    assert vlan_of("icmp,in_port=1,vlan_tci=0x0000") == ""
