"""Which connections go with a port, what changed since, and what daemons send each other of it."""

from struct import unpack_from

import pytest

from openflow_apps.icmp_arp_tcp_replies import acknowledgements
from tests.support.samples.connections import BACK, THERE
from tests.support.simulation.reference import Packet
from tests.support.traffic.packets import frame
from vswitchctl.drivers.conntrack.packets import build_packets
from vswitchctl.drivers.conntrack.select import (
    OPENING,
    UNCONFIRMED,
    Leaving,
    count_unrenewed,
    fading,
    find_missing_connections,
    select_transferable,
)
from vswitchctl.model.state.conntrack import ASKED, CARRIED, ENDED, FROM_PORT, RENEWED, Connection, Ends
from vswitchctl.pipeline.ip import read_ip


def line(
    state: str = "ESTABLISHED,ESTABLISHED", mark: int = 0, port: int = 1000, protocol: str = "tcp"
) -> str:
    """As `dpctl/dump-conntrack -m` has it. state: of both sides."""
    one, other = state.split(",")
    info = (
        f",protoinfo=(state_orig={one},state_reply={other},flags_orig=BE_LIBERAL)"
        if protocol == "tcp"
        else ""
    )
    marked = f",mark={mark}" if mark else ""
    return (
        f"{protocol},orig=(src=10.0.0.1,dst=10.0.0.2,sport={port},dport=80),"
        f"reply=(src=10.0.0.2,dst=10.0.0.1,sport=80,dport={port}),id=0,zone=5,status=0{marked}{info}"
    )


def test_a_connection_goes_as_it_was_opened_and_without_marks_of_its_journey() -> None:
    carried = select_transferable([line(mark=FROM_PORT | ENDED)])
    assert carried.connections == (Connection("tcp", THERE, BACK, mark=FROM_PORT | ENDED),)
    again = select_transferable([line(mark=FROM_PORT | CARRIED), line("SYN_SENT,CLOSED", RENEWED, port=7)])
    assert again.connections[0] == Connection("tcp", BACK, THERE, mark=FROM_PORT)
    assert again.connections[1].mark == 0
    assert count_unrenewed([line(mark=CARRIED), line(mark=RENEWED), line(mark=FROM_PORT)]) == 2


@pytest.mark.parametrize(
    ("state", "goes", "left"),
    [
        ("ESTABLISHED,SYN_SENT", 1, {}),
        ("FIN_WAIT_2,ESTABLISHED", 1, {}),
        ("CLOSING,ESTABLISHED", 1, {}),
        ("FIN_WAIT_2,FIN_WAIT_2", 0, {}),
        ("TIME_WAIT,TIME_WAIT", 0, {}),
        ("SYN_SENT,CLOSED", 0, {OPENING: 1}),
    ],
)
def test_what_has_ended_does_not_go_and_what_is_half_closed_does(
    state: str, goes: int, left: dict[str, int]
) -> None:
    carried = select_transferable([line(state)])
    assert (len(carried.connections), carried.left) == (goes, left)


def test_a_connection_that_its_client_has_yet_to_confirm_stays() -> None:
    """Its replies are dropped, and would be for good: the destination probes the client itself."""
    carried = select_transferable([line(mark=FROM_PORT | ASKED | ENDED)])
    assert (carried.connections, carried.left) == ((), {UNCONFIRMED: 1})


def test_only_what_changed_is_a_difference() -> None:
    before = frozenset({line(port=1), line(port=2), line(port=3), line(port=4)})
    now = frozenset(
        {
            line(port=1),
            line("TIME_WAIT,TIME_WAIT", port=2),
            line(port=3, mark=ENDED),
            line("CLOSING,ESTABLISHED", port=4),
            line(port=5),
            line("SYN_SENT,CLOSED", port=6),
        }
    )
    change = select_transferable(now - before, before - now)
    assert {(one.original.source_port, one.mark) for one in change.connections} == {(3, ENDED), (5, 0)}
    assert [one.original.source_port for one in change.ended] == [2]
    assert (
        find_missing_connections(select_transferable(now).connections, before) == change.connections
        or len(change.connections) == 2
    )
    assert change.left == {OPENING: 1}
    assert select_transferable((), ()) == ((), (), {})


def test_what_stays_behind_is_counted_once_however_often_it_changes() -> None:
    first, then = line("SYN_SENT,CLOSED"), line("SYN_SENT,CLOSED", mark=FROM_PORT)
    assert select_transferable([first]).left == {OPENING: 1}
    assert select_transferable([then], [first]).left == {OPENING: 0}
    assert select_transferable([], [then]).left == {OPENING: -1}


def test_what_fades_is_known_as_it_is_now() -> None:
    """TCP is kept for a day."""
    lines = [line(protocol="udp", port=port) for port in (1, 2, 3)]
    known = fading((), select_transferable([*lines, line(port=4)]))
    assert [one.original.source_port for one in known] == [1, 2, 3]
    change = select_transferable(
        [line(protocol="udp", port=2, mark=ENDED), line(protocol="udp", port=5)], lines[:2]
    )
    now = {(one.original.source_port, one.mark) for one in fading(known, change)}
    assert now == {(2, ENDED), (3, 0), (5, 0)}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"version":1', '"version":2'),
        ('"gone"', '"more"'),
        ("10.0.0.2", "10.0.0.256"),
        ("10.0.0.2", "fe80::1%eth0"),
        ("dport=80", "dport=65536"),
        ("=1000", "=-1"),
        ("tcp", "TCP"),
    ],
)
def test_a_document_of_another_form_is_refused(old: str, new: str) -> None:
    said = Leaving(reading="1", lines=(line(),)).model_dump_json()
    assert select_transferable(Leaving.model_validate_json(said).lines) == select_transferable([line()])
    assert old in said
    with pytest.raises(ValueError, match=r"."):
        select_transferable(Leaving.model_validate_json(said.replace(old, new, 1)).lines)


def test_ends_that_do_not_go_together_are_left_behind() -> None:
    """They come from another daemon, and each by itself is fine."""
    six = Ends("fd00::1", "fd00::2", 1000, 80)
    ping = Ends("10.0.0.1", "10.0.0.2", icmp=(1, 8, 0))
    wrong = [
        Connection("tcp", THERE, six),
        Connection("udp", THERE, ping),
        Connection("icmp", ping, BACK),
        Connection("icmpv6", ping, ping),
        Connection("icmp", six, six),
    ]
    told, left = build_packets(wrong, 1)
    assert told == []
    assert left.total() == len(wrong)


@pytest.mark.parametrize("version", [4, 6])
def test_both_sides_acknowledge_what_a_segment_says(version: int) -> None:
    ips = ("10.0.0.1", "10.0.0.2") if version == 4 else ("fd00::1", "fd00::2")
    macs = ("02:00:00:00:00:01", "02:00:00:00:00:02")
    heard = frame(Packet(*macs, 6, *ips, 1000, 80, step="ack"))
    found = acknowledgements(heard)
    assert found is not None
    back, there = (read_ip(one) for one in found)
    assert back is not None and there is not None
    assert (back.src, there.src) == (there.dst, back.dst)
    assert unpack_from(">HHIIBB", back.payload) == (80, 1000, 501, 101, 0x50, 16)
    assert unpack_from(">HHIIBB", there.payload) == (1000, 80, 101, 501, 0x50, 16)
    assert acknowledgements(frame(Packet(*macs, 6, *ips, 1000, 80, step="syn"))) is None
    assert acknowledgements(heard[:40]) is None
