"""What the daemon sends where conntrack has forgotten a TCP connection that the receiver may have opened."""

from struct import unpack_from

import pytest
from hypothesis import given
from hypothesis import strategies as st

from openflow_apps.conntrack.recovered_connections import PROBE_SEQUENCE_OFFSET, probe_client, start_recovery
from openflow_apps.icmp_arp_tcp_replies import build_reverse_segment
from tests.support.simulation.reference import Packet
from tests.support.traffic.packets import frame
from vswitchctl.pipeline.ip import read_ip
from vswitchctl.pipeline.punt import OFPP_CONTROLLER, Opcode, PacketIn
from vswitchctl.pipeline.tables import COMMIT_FROM, COMMIT_TO

MACS = ("02:00:00:00:00:01", "02:00:00:00:00:02")
IPS = {4: ("10.0.0.1", "10.0.0.2"), 6: ("fd00::1", "fd00::2")}
IN = 3
OUT = 4
"""Ports of the sender and of the receiver."""


def sent(version: int = 4, step: str = "ack") -> bytes:
    return frame(Packet(*MACS, 6, *IPS[version], 5432, 40000, step=step))


def up(data: bytes, table: int) -> PacketIn:
    return PacketIn("br", Opcode.FORGOTTEN, 0, table, {"in_port": IN, "reg1": OUT, "reg3": 7}, data)


@pytest.mark.parametrize("version", [4, 6])
def test_the_receiver_is_asked_with_numbers_that_it_had_long_ago(version: int) -> None:
    """It acknowledges a segment that is older than what it has: RFC 9293 section 3.10.7.4."""
    opening = build_reverse_segment(sent(version), PROBE_SEQUENCE_OFFSET)
    assert opening is not None
    back = read_ip(opening)
    assert back is not None and (back.src_mac, back.dst_mac) == tuple(
        bytes.fromhex(mac.replace(":", "")) for mac in reversed(MACS)
    )
    assert unpack_from(">HHIIBB", back.payload) == (
        40000,
        5432,
        501,
        (101 - PROBE_SEQUENCE_OFFSET) % 2**32,
        0x50,
        16,
    )
    question = read_ip(build_reverse_segment(opening) or b"")
    assert question is not None and question.length == 20, "without any data"
    assert unpack_from(">HHIIBB", question.payload) == (
        5432,
        40000,
        (101 - PROBE_SEQUENCE_OFFSET) % 2**32,
        501,
        0x50,
        16,
    )


@pytest.mark.parametrize("data", [sent(step="syn"), sent(step="synack"), sent()[:50], b""])
def test_what_is_not_in_the_middle_of_a_connection_is_not_asked_about(data: bytes) -> None:
    assert build_reverse_segment(data) is None
    assert not list(start_recovery(up(data, COMMIT_TO.id)))


@pytest.mark.parametrize(("table", "port"), [(COMMIT_TO.id, OUT), (COMMIT_FROM.id, OFPP_CONTROLLER)])
def test_the_other_direction_is_held_against_the_rules_of_the_same_interface(table: int, port: int) -> None:
    (judged,) = start_recovery(up(sent(), table))
    assert judged.in_port == port


@given(st.binary(max_size=120), st.sampled_from([COMMIT_TO.id, COMMIT_FROM.id]))
def test_no_bytes_make_it_fail(data: bytes, table: int) -> None:
    for ethertype in (b"\x08\x00", b"\x86\xdd"):
        packet = up(data[:12] + ethertype + data[12:], table)
        assert len(list(start_recovery(packet))) <= 1 and len(list(probe_client(packet))) <= 1
