"""The parser of a probe recognises its own frames, and survives whatever a guest sends."""

import select
import socket
from ipaddress import ip_address

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vswitchctl import frames
from vswitchctl.diagnostics.probing.sightings import build_filter, recognise
from vswitchctl.diagnostics.tracing.packet import ACK, RST, SYN
from vswitchctl.drivers.netlink.classic_bpf import attach

TOKEN = 0x12345678


def samples(client_ip: str, server_ip: str) -> list[tuple[bytes, str]]:
    client = frames.Station(bytes.fromhex("020000000001"), ip_address(client_ip).packed)
    server = frames.Station(bytes.fromhex("020000000002"), ip_address(server_ip).packed)
    is_ipv6 = ":" in client_ip

    def segment(seq: int, ack: int, flags: int) -> bytes:
        return frames.tcp_segment(client, server, (20000, 80), seq=seq, ack=ack, flags=flags, window=1)

    syn, echo = segment(TOKEN, 0, SYN), frames.echo_frame(client, server, TOKEN, 0)
    prohibited = (1, 1) if is_ipv6 else (3, 13)
    ask = frames.neighbour_solicitation if is_ipv6 else frames.arp_request
    return [
        (syn, "probe"),
        (echo, "probe"),
        (segment(7, TOKEN + 1, SYN | ACK), "syn-ack"),
        (segment(0, TOKEN + 1, RST | ACK), "refusal"),
        (segment(TOKEN + 1, 0, RST), "reset"),
        (frames.icmp_error(server, client, *prohibited, syn[14:], 0), "error"),
        (frames.icmp_error(server, client, *prohibited, echo[14:], 0), "error"),
        (ask(client, server.ip), "question"),
    ]


SAMPLES = samples("10.0.0.1", "10.0.0.2") + samples("fd00::1", "fd00::2")


@pytest.mark.parametrize(("frame", "kind"), SAMPLES, ids=range(len(SAMPLES)))
def test_a_frame_counts_only_for_its_own_probe(frame: bytes, kind: str) -> None:
    sighting = recognise(frame, TOKEN)
    assert sighting is not None and sighting.kind == kind
    assert recognise(frame[:12] + b"\x81\x00\x00\x07" + frame[12:], TOKEN) == sighting
    assert recognise(frame, TOKEN + 2) == (sighting if kind == "question" else None)


@pytest.mark.parametrize(("frame", "kind"), SAMPLES, ids=range(len(SAMPLES)))
def test_a_frame_that_is_cut_short_never_means_something_else(frame: bytes, kind: str) -> None:
    whole = recognise(frame, TOKEN)
    assert {recognise(frame[:length], TOKEN) for length in range(len(frame) + 1)} == {None, whole}


def test_an_answer_gives_the_announced_mac_address_and_not_that_of_its_frame() -> None:
    virtual = bytes.fromhex("00005e000107")
    announcements = [
        frames.arp_request(frames.Station(virtual, bytes([10, 0, 0, 1])), bytes([10, 0, 0, 1])),
        frames.neighbour_advertisement(frames.Station(virtual, ip_address("fd00::1").packed), router=True),
    ]
    for frame in announcements:
        sighting = recognise(frame[:6] + bytes.fromhex("020000000009") + frame[12:], TOKEN)
        assert sighting is not None
        assert (sighting.kind, sighting.source_mac) == ("answer", virtual.hex(":"))


@st.composite
def damaged_frames(draw: st.DrawFn) -> bytes:
    frame = bytearray(draw(st.sampled_from(SAMPLES))[0])
    for _ in range(draw(st.integers(0, 6))):
        start = draw(st.integers(12, len(frame)))
        frame[start : start + draw(st.integers(0, 2))] = draw(st.binary(min_size=1, max_size=2))
    return bytes(frame)


@settings(max_examples=1000)
@given(damaged_frames() | st.binary(max_size=100))
def test_no_frame_raises_an_error_or_puts_its_own_text_into_a_verdict(frame: bytes) -> None:
    if sighting := recognise(frame, TOKEN):
        ip_address(sighting.source)
        ip_address(sighting.destination)
        assert sighting.error.isascii() and sighting.error.isprintable()


def test_no_value_of_a_single_byte_raises_an_error() -> None:
    kinds = set()
    for frame, _ in SAMPLES:
        for position in range(12, len(frame)):
            for value in (0, 1, 3, 6, 44, 58, 0x40, 0x4F, 0x81, 129, 135, 136, 0xFF):
                sighting = recognise(frame[:position] + bytes([value]) + frame[position + 1 :], TOKEN)
                kinds.add(sighting and sighting.kind)
    assert {None, "answer", "echo-reply"} <= kinds


@pytest.mark.parametrize("tag", [b"", b"\x81\x00\x00\x07"])
def test_the_socket_filter_passes_the_frames_of_the_probe_but_no_other_segment(tag: bytes) -> None:
    def passes(frame: bytes, token: int) -> bool:
        sender, receiver = socket.socketpair(type=socket.SOCK_DGRAM)
        with sender, receiver:
            attach(receiver, build_filter(token, is_ipv4=frame[12:14] != b"\x86\xdd"))
            sender.send(frame[:12] + tag + frame[12:])
            return bool(select.select([receiver], [], [], 0)[0])

    for frame, _ in SAMPLES:
        assert passes(frame, TOKEN)
        assert passes(frame, TOKEN + 2) == (recognise(frame, TOKEN).ports is None)
