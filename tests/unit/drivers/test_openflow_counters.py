"""What meters and queues counted, from a switch's bytes; and bytes that no switch sends."""

from struct import pack

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vswitchctl.drivers.openflow.counters import (
    MeterCount,
    QueueCount,
    parse_meter_counts,
    parse_queue_counts,
)
from vswitchctl.drivers.openflow.observed import MalformedReplyError


def meter(identifier: int, *bands: tuple[int, int]) -> bytes:
    head = pack(">IH6xIQQII", identifier, 40 + 16 * len(bands), 2, 100, 6400, 3, 500_000_000)
    return head + b"".join(pack(">QQ", *band) for band in bands)


QUEUE = pack(">H6xIIQQQII", 48, 1, 3, 640, 10, 1, 0, 0)


def test_counters_of_all_bands_are_added_up_and_bodies_follow_each_other() -> None:
    found = parse_meter_counts([meter(65536, (7, 448)) + meter(5), meter(65537, (1, 64), (2, 128))])
    assert found == {
        65536: MeterCount(2, 100, 6400, (7, 448), 3.5),
        5: MeterCount(2, 100, 6400, (0, 0), 3.5),
        65537: MeterCount(2, 100, 6400, (3, 192), 3.5),
    }
    assert parse_queue_counts([QUEUE]) == {(1, 3): QueueCount(10, 640, 1)}


@pytest.mark.parametrize("wrong", [0, 39, 41, 57, 0xFFFF])
def test_lengths_that_cannot_be_are_refused(wrong: int) -> None:
    body = bytearray(meter(1, (7, 448)))
    body[4:6] = wrong.to_bytes(2, "big")
    with pytest.raises(MalformedReplyError):
        parse_meter_counts([bytes(body)])
    with pytest.raises(MalformedReplyError):
        parse_queue_counts([wrong.to_bytes(2, "big") + QUEUE[2:-1]])


@settings(deadline=None)
@given(st.binary(max_size=200))
def test_any_bytes_end_in_counts_or_are_refused(body: bytes) -> None:
    for parse in (parse_meter_counts, parse_queue_counts):
        try:
            parse([body])
        except MalformedReplyError:
            continue
