"""What would match: against the encoder's own bytes, and against every flow of a packet drawn at random."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.diagnostics.flows.would_match import known_fields, would_match
from vswitchctl.errors import UserError
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import NETWORK
from vswitchctl.pipeline.tables import ACL_TO, COMMIT_TO, L2_LOOKUP, SOURCE_ADDRESS, Table

IPV4 = {f.ETH_TYPE: f.ETH_TYPE_IPV4}


def matches(match: Match, *texts: str, table: Table = SOURCE_ADDRESS, whole: bool = False) -> bool:
    key = flow(table, 1, match).key
    return would_match(key[3:], known_fields(texts, whole=whole))


def test_an_address_would_match_its_prefixes_and_what_says_nothing_of_it() -> None:
    ten = {**IPV4, f.IPV4_SRC: (0x0A010000, 0xFFFFFF00)}
    assert matches(ten, "ip_src=10.1.0.5")
    assert matches(ten, "nw_src=10.0.0.0/8")
    assert not matches(ten, "ip_src=10.2.0.5")
    assert matches({}, "ip_src=10.2.0.5") and matches(IPV4, "ip_src=10.2.0.5")
    assert matches({f.IN_PORT: 3}, "ip_src=10.2.0.5")


def test_what_a_field_needs_is_known_with_it() -> None:
    assert not matches({f.ETH_TYPE: f.ETH_TYPE_IPV6}, "ip_src=10.1.0.5")
    assert matches({f.ETH_TYPE: f.ETH_TYPE_IPV6}, "ip_src=fd00::1")
    udp = {**IPV4, f.IP_PROTO: f.PROTO_UDP}
    assert not matches(udp, "tcp_dst=80") and matches(udp, "udp_dst=80") and matches(udp, "udp,tp_dst=80")
    assert not matches({**udp, f.UDP_DST: 53}, "udp_dst=80")


def test_fields_of_an_experimenter_are_read_like_others() -> None:
    """They have four bytes more before the value: OpenFlow 1.4.1 section 7.2.3.2."""
    table = COMMIT_TO
    reset: Match = {**IPV4, f.IP_PROTO: f.PROTO_TCP, f.TCP_FLAGS: (4, 4), f.CT_MARK: (1, 1)}
    assert matches(reset, "tcp_flags=0x14", "ct_mark=1", table=table)
    assert not matches(reset, "tcp_flags=0x10", table=table)
    assert not matches(reset, "tcp_flags=0x14", "ct_mark=2", table=table)


def test_registers_have_names() -> None:
    mac = 0x020000000001
    match: Match = {NETWORK: 7, f.ETH_DST: mac}
    assert matches(match, "network=7,eth_dst=02:00:00:00:00:01", table=L2_LOOKUP)
    assert not matches(match, "network=8", table=L2_LOOKUP)
    assert not matches(match, "reg0=0x8/0xf", table=L2_LOOKUP)
    group: Match = {f.ETH_DST: (f.GROUP_BIT, f.GROUP_BIT)}
    assert matches(group, "dl_dst=ff:ff:ff:ff:ff:ff", table=L2_LOOKUP)
    assert not matches(group, "dl_dst=02:00:00:00:00:01", table=L2_LOOKUP)


def test_a_whole_packet_opens_its_connection() -> None:
    rule: Match = {
        **IPV4,
        f.IP_PROTO: f.PROTO_TCP,
        f.CT_STATE: f.CT_VALID,
        f.CT_NW_PROTO: 6,
        f.CT_TP_DST: 443,
    }
    answer: Match = {f.CT_STATE: (10, 10)}
    packet = "tcp,tcp_dst=443,ip_dst=10.1.0.5"
    assert matches(rule, packet, table=ACL_TO, whole=True)
    assert not matches(rule, packet.replace("443", "80"), table=ACL_TO, whole=True)
    assert not matches(answer, packet, table=ACL_TO, whole=True)
    assert matches(answer, packet, table=ACL_TO)
    assert matches(answer, f"{packet},ct_state=+trk+est+rpl", table=ACL_TO, whole=True)


@given(st.integers(0, 2**32 - 1), st.integers(0, 2**32 - 1), st.integers(0, 32))
def test_against_arithmetic(packet: int, prefix: int, length: int) -> None:
    mask = (1 << 32) - (1 << 32 - length)
    match: Match = {**IPV4, **({f.IPV4_SRC: (prefix & mask, mask)} if mask else {})}
    text = ".".join(str(octet) for octet in packet.to_bytes(4, "big"))
    assert matches(match, f"ip_src={text}") == (packet & mask == prefix & mask)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("ip_dts=10.1.0.5", "field 'ip_dts' is unknown; did you mean 'ip_dst'?"),
        (
            "ip_dst",
            (
                "'ip_dst' does not have the form FIELD=VALUE; write a field such as ip_dst=10.1.0.5, or a "
                "protocol name such as tcp"
            ),
        ),
        ("ip_dst=10.1.0.300", "nw_dst=10.1.0.300: Octet 300 (> 255) not permitted in '10.1.0.300'"),
        (
            "dl_dst=02:00:00:00:00",
            "dl_dst=02:00:00:00:00: the value is not a MAC address such as 02:00:00:00:00:01",
        ),
        (
            "tcp_dst=70000",
            (
                "the value '70000' does not fit into field tcp_dst, which has 16 bits; use a value between "
                "0 and 0xffff"
            ),
        ),
        ("tcp_dst=http", "the value 'http' of field tcp_dst is not a number"),
        (
            "tp_dst=80",
            "field tp_dst requires a protocol (TCP, UDP or SCTP); use the field tcp_dst or udp_dst",
        ),
        ("udp,tcp_dst=80", "no packet can match, because field nw_proto would need two different values"),
        ("ct_state=+nwe", "ct_state=+nwe: 'nwe'"),
    ],
)
def test_what_is_no_field_is_said(text: str, message: str) -> None:
    with pytest.raises(UserError) as raised:
        known_fields([text])
    assert str(raised.value).startswith(message)
