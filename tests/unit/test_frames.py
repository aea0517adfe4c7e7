"""os-ken builds valid frames, and a truncated packet never makes a packet-in handler raise."""

from tests.support.traffic.packets import checksum
from vswitchctl import frames
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.punt import PacketIn, answers_of


def test_an_echo_request_has_a_checksum_only_for_ipv4() -> None:
    request = frames.echo_request(4, 1, 2, b"odd")
    assert (request[:2], request[4:], checksum(request)) == (b"\x08\0", b"\0\1\0\2odd", 0)
    assert frames.echo_request(4, 1, 2, b"")[4:] == b"\0\1\0\2"
    assert frames.echo_request(6, 1, 2, b"odd") == b"\x80\0\0\0\0\1\0\2odd"


def test_every_handler_accepts_a_truncated_frame() -> None:
    for address in (b"\x0a" * 4, b"\x20" * 16):
        station = frames.Station(b"\2" * 6, address)
        frame = frames.tcp_segment(station, station, (1, 2), seq=3, ack=4, flags=16, window=5)
        for opcode, answer in answers_of(load_apps()).items():
            for length in range(len(frame) + 1):
                replies = list(answer(PacketIn("br0", opcode, 0, 55, {"reg8": 1}, frame[:length])))
                assert length >= 14 or not replies
