"""Headers of packets as people write them, and as Open vSwitch takes them."""

import pytest

from vswitchctl.diagnostics.flows.packet_fields import (
    MAX_TEXT_LENGTH,
    compatible,
    headers_to_known_fields,
    parse_headers,
    protocol_word,
)
from vswitchctl.diagnostics.flows.would_match import known_fields
from vswitchctl.diagnostics.tracing.connection_state import normalise_ct_state
from vswitchctl.diagnostics.tracing.conntrack_entries import match_conntrack_entry
from vswitchctl.errors import UserError
from vswitchctl.pipeline.trace_text import headers


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("", {}),
        ("tcp, ip_src=10.1.0.1 ,tp_dst=80", {"tcp": "", "nw_src": "10.1.0.1", "tcp_dst": "80"}),
        ("udp6,nw_src=fd00::1", {"udp6": "", "ipv6_src": "fd00::1"}),
        ("ipv4,eth_src=02:00:00:00:00:01", {"ip": "", "dl_src": "02:00:00:00:00:01"}),
        ("dl_type=0x0800,nw_proto=6,tcp_dst=80", {"tcp": "", "tcp_dst": "80"}),
        ("dl_type=0x88b5,vlan=7", {"dl_type": "0x88b5", "dl_vlan": "7"}),
        ("in_port=wan0,icmp6,icmp6_type=1", {"in_port": "wan0", "icmp6": "", "icmpv6_type": "1"}),
    ],
)
def test_headers(text: str, found: dict[str, str]) -> None:
    assert parse_headers(text) == found


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("nw_scr=1", "did you mean 'nw_src'"),
        ("tcp,tp_dst=x", "is not a number"),
        ("nw_src=10.1.0.0/24", "needs an exact value"),
        ("ct_state=est", "'ct_state' is not a packet header"),
        ("network=3", "'network' is not a packet header"),
        ("tp_dst=80", "tp_dst requires a protocol"),
        ("tcp,udp", "would need two different values"),
        ("actions=drop", "field 'actions' is unknown"),
        ("nw_src=10.0.0.1 actions=drop", "nw_src"),
        ("tcp," * MAX_TEXT_LENGTH, "at most"),
    ],
)
def test_what_is_no_packet_is_refused(text: str, message: str) -> None:
    with pytest.raises(UserError) as refused:
        parse_headers(text)
    assert message in str(refused.value)


def test_the_word_of_a_protocol() -> None:
    assert protocol_word({"ip": "", "tcp": ""}) == "tcp"
    assert protocol_word({"ip": ""}) == "ip"
    assert protocol_word({"arp": ""}) == "arp"
    assert protocol_word({"nw_src": "10.1.0.1"}) == ""


SEEN = {
    "icmp": "",
    "nw_src": "10.1.0.22",
    "nw_dst": "10.1.0.21",
    "icmp_type": "8",
    "nw_tos": "0",
    "dl_vlan": "7",
}


@pytest.mark.parametrize(
    ("asked", "fits"),
    [
        ("", True), ("icmp", True), ("ip,ip_src=10.1.0.0/24", True), ("dl_vlan=7", True),
        ("tcp", False), ("ip_src=10.1.1.0/24", False), ("dl_vlan=8", False), ("icmp,icmp_type=0", False),
        ("dl_src=02:00:00:00:00:01", True),
    ],
)  # fmt: skip
def test_what_was_seen_may_be_what_was_asked(asked: str, fits: bool) -> None:
    """Of a header that was not seen, as the kernel tells only some, nobody knows."""
    assert compatible(headers_to_known_fields(SEEN), known_fields([asked])) == fits


def test_states_as_people_write_them() -> None:
    assert (
        normalise_ct_state("est")
        == normalise_ct_state("+est+trk")
        == normalise_ct_state("est|trk")
        == "est|trk"
    )
    assert normalise_ct_state("+est+rpl-new+trk") == "est|rpl|trk"
    with pytest.raises(UserError, match="'estt' is not a conntrack state"):
        normalise_ct_state("estt")


def test_an_echo_is_known_by_its_ends() -> None:
    text = (
        "icmp,orig=(src=10.1.0.11,dst=10.1.0.99,id=77,type=8,code=0),"
        "reply=(src=10.1.0.99,dst=10.1.0.11,id=77,type=0,code=0),zone=1"
    )
    assert match_conntrack_entry(text, ("1", "10.1.0.11", "10.1.0.99", "8", "0")) == ("est|trk", 0)
    assert match_conntrack_entry(text, ("1", "10.1.0.99", "10.1.0.11", "0", "0")) == ("est|rpl|trk", 0)
    assert match_conntrack_entry(text, ("1", "10.1.0.12", "10.1.0.99", "8", "0")) is None
    assert match_conntrack_entry(text, ("58", "10.1.0.11", "10.1.0.99", "8", "0")) is None


MAC, NONE = "02:00:00:00:00:01", "00:00:00:00:00:00"


@pytest.mark.parametrize(
    ("kind", "source", "target"), [(135, MAC, NONE), (136, NONE, MAC), (135, NONE, NONE)]
)
def test_neighbour_discovery_has_one_of_the_printed_options(kind: int, source: str, target: str) -> None:
    printed = (
        f"icmp6,in_port=3,dl_src={MAC},dl_dst=33:33:ff:00:00:01,ipv6_src=fe80::1,ipv6_dst=ff02::1:ff00:1,"
        f"icmp_type={kind},icmp_code=0,nd_target=fe80::2,nd_sll={source},nd_tll={target}"
    )
    packet = headers_to_known_fields(headers(printed))
    assert compatible(packet, known_fields([f"icmp6,icmpv6_type={kind}"]))
    assert not compatible(packet, known_fields([f"icmp6,icmpv6_type={271 - kind}"]))


def test_a_hexadecimal_port_becomes_decimal() -> None:
    assert parse_headers("tcp,tcp_dst=0x50") == {"tcp": "", "tcp_dst": "80"}
