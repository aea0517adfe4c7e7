"""What a switch says of its ports, whatever bytes it sends."""

import contextlib
from struct import pack

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.drivers.openflow.observed import MalformedReplyError
from vswitchctl.drivers.openflow.ports import parse_port_stats, parse_port_status
from vswitchctl.model.state.counters import PortCounts


def port_status(reason: int = 2, config: int = 0, state: int = 0) -> bytes:
    """OpenFlow 1.4.1, sections 7.4.3 and 7.2.1."""
    port = pack(">IH2x6s2x16sII", 7, 72, b"\2" * 6, b"eth0", config, state) + bytes(32)
    return pack(">BBHIB7x", 5, 12, 16 + len(port), 0, reason) + port


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (port_status(), ("eth0", True)),
        (port_status(state=1), ("eth0", False)),
        (port_status(config=1), ("eth0", False)),
        (port_status(state=4), ("eth0", True)),
        (port_status(reason=0), None),
        (port_status()[:40], None),
    ],
    ids=["up", "no carrier", "set down", "live", "added", "cut off"],
)
def test_a_port_is_up_or_down(data: bytes, expected: tuple[str, bool] | None) -> None:
    assert parse_port_status(data) == expected


def port_stats(number: int, *counts: int, more: bytes = b"") -> bytes:
    """OpenFlow 1.4.1, section 7.3.5.6."""
    return pack(">H2xIII8Q", 80 + len(more), number, 1, 2, *counts) + more


def test_counters_are_read_past_properties_and_unknown_ones_are_0() -> None:
    body = port_stats(1, *range(1, 9), more=bytes(40)) + port_stats(0xFFFFFFFE, *[9] * 8)
    body += port_stats(2, *[2**64 - 1] * 8)
    assert dict(parse_port_stats(body)) == {1: PortCounts(*range(1, 9)), 2: PortCounts()}


@given(st.binary(max_size=200))
def test_no_bytes_break_it(data: bytes) -> None:
    parse_port_status(data)
    for body in (data, port_stats(1, *[0] * 8) + data, port_stats(1, *[0] * 8)[: len(data)]):
        with contextlib.suppress(MalformedReplyError):
            list(parse_port_stats(body))


def test_lengths_that_cannot_be_are_refused() -> None:
    for body in (b"x" * 79, pack(">H", 79) + bytes(78), pack(">H", 81) + bytes(78)):
        with pytest.raises(MalformedReplyError):
            list(parse_port_stats(body))
