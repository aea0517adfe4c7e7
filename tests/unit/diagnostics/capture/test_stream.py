"""The records of pcap streams are split, joined and counted."""

import struct
from base64 import b64decode

import pytest

from vswitchctl.diagnostics.capture.stream import MAX_BUFFER_BYTES, CaptureStream
from vswitchctl.drivers.tcpdump.pcap import PcapSplitter, build_file_header
from vswitchctl.errors import ApplyError
from vswitchctl.model.views.capture import CaptureRequest


def build_record(length: int) -> bytes:
    return struct.pack("=IIII", 1, 2, length, 1500) + b"x" * length


def test_a_stream_can_be_cut_at_any_byte() -> None:
    records = [build_record(length) for length in (64, 0, 14)]
    data = build_file_header(64) + b"".join(records)
    for cut in range(len(data)):
        splitter = PcapSplitter(64)
        assert splitter.split(data[:cut]) + splitter.split(data[cut:]) == records


@pytest.mark.parametrize("data", [bytes(24), build_file_header(64) + build_record(65)])
def test_a_malformed_stream_is_refused(data: bytes) -> None:
    with pytest.raises(ApplyError):
        PcapSplitter(64).split(data)


def test_the_count_ends_a_capture_within_a_batch() -> None:
    stream = CaptureStream("shop/web1:eth0", CaptureRequest(count=3))
    for _ in range(3):
        stream.add_packets([build_record(60)] * 2)
    assert b64decode(stream.read().pcap)[24:] == build_record(60) * 3
    assert stream.stopping.is_set() and stream.is_complete


def test_a_slow_client_is_told_how_many_packets_it_missed() -> None:
    stream = CaptureStream("shop/web1:eth0", CaptureRequest())
    record = build_record(65536 - 16)
    capacity = MAX_BUFFER_BYTES // len(record)
    for _ in range(capacity + 7):
        stream.add_packets([record])
    update = stream.read()
    assert (update.packets, update.dropped, len(update.warnings)) == (capacity, 7, 1)
    stream.add_packets([record])
    assert b64decode(stream.read().pcap) == record and not stream.is_complete
