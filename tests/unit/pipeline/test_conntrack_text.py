"""What Open vSwitch 3.1 prints of connections, parsed; and text that no Open vSwitch prints."""

import re
from ipaddress import IPv4Address, IPv6Address

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vswitchctl.drivers.openflow.conntrack_flush import flush_connection
from vswitchctl.errors import InternalError
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.state.conntrack import Connection, Ends
from vswitchctl.pipeline.conntrack_text import parse_connection, parse_connections

TCP = (
    "tcp,orig=(src=10.0.0.1,dst=10.0.0.2,sport=60302,dport=80),reply=(src=10.0.0.2,dst=10.0.0.1,sport=80,"
    "dport=60302),zone=5,timeout=86399,mark=1,labels=0x7,protoinfo=(state=ESTABLISHED)"
)
ICMP6 = (
    "icmpv6,orig=(src=fd00::1,dst=fd00::2,id=48,type=128,code=0),"
    "reply=(src=fd00::2,dst=fd00::1,id=48,type=129,code=0),zone=5,timeout=28"
)
VERBOSE = (
    "tcp,orig=(src=10.0.0.1,dst=10.0.0.2,sport=1,dport=80,packets=5,bytes=300),reply=(src=10.0.0.2,"
    "dst=10.0.0.1,sport=80,dport=1),id=7,zone=5,status=SEEN_REPLY|CONFIRMED,protoinfo=(state_orig=ESTABLISHED,"
    "state_reply=FIN_WAIT_1,wscale_orig=10,wscale_reply=10,flags_orig=WINDOW_SCALE,flags_reply=WINDOW_SCALE)"
)


def test_what_is_printed_is_understood() -> None:
    assert list(parse_connections(f"{TCP}\n{ICMP6}\n")) == [
        Connection(
            "tcp",
            Ends("10.0.0.1", "10.0.0.2", 60302, 80),
            Ends("10.0.0.2", "10.0.0.1", 80, 60302),
            5,
            86399,
            1,
            7,
            "ESTABLISHED",
        ),
        Connection(
            "icmpv6",
            Ends("fd00::1", "fd00::2", 0, 0, (48, 128, 0)),
            Ends("fd00::2", "fd00::1", 0, 0, (48, 129, 0)),
            5,
            28,
        ),
    ]
    one = parse_connection(VERBOSE)
    assert (one.state, one.original.packets, one.original.octets) == ("ESTABLISHED/FIN_WAIT_1", 5, 300)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("10.0.0.1", "10.0.0.256"), ("10.0.0.1", "10.0.0.1%eth0"), ("sport=60302", "sport=65536"),
        ("sport=60302", "sport=-1"), ("zone=5", "zone=70000"), ("mark=1", "mark=x"), ("=0x7", "=0x7g"),
        ("labels=0x7", f"labels=0x1{'0' * 32}"), ("ESTABLISHED", "Established\x1b[2J"), ("tcp,", "TCP,"),
        ("orig=(", "orig=(("), ("src=10.0.0.1,", ""), (",reply", ""), ("timeout=86399", "timeout=1e9"),
        ("mark=1", "mark=1 x=2),"),
    ],
)  # fmt: skip
def test_what_no_switch_prints_is_refused(old: str, new: str) -> None:
    assert old in TCP
    with pytest.raises(ValueError, match=r"."):
        parse_connection(TCP.replace(old, new, 1))


ports = st.integers(0, 0xFFFF)
pairs = st.one_of(
    st.tuples(*[st.integers(0, 2**32 - 1).map(lambda n: str(IPv4Address(n)))] * 2),
    st.tuples(*[st.integers(0, 2**128 - 1).map(lambda n: str(IPv6Address(n)))] * 2),
)
icmp = st.tuples(ports, st.integers(0, 255), st.integers(0, 255))


@st.composite
def connections(draw: st.DrawFn) -> Connection:
    protocol = draw(st.sampled_from([*PROTOCOL_NUMBERS, "47"]))

    def ends() -> Ends:
        if "icmp" in protocol:
            return Ends(*draw(pairs), icmp=draw(icmp))
        return Ends(*draw(pairs), draw(ports), draw(ports))

    state = draw(st.sampled_from(["", "SYN_SENT", "FIN_WAIT_2"])) if protocol in ("tcp", "sctp") else ""
    return Connection(
        protocol,
        ends(),
        ends(),
        draw(ports),
        draw(st.none() | st.integers(0, 2**32 - 1)),
        draw(st.integers(0, 2**32 - 1)),
        draw(st.integers(0, 2**128 - 1)),
        state,
    )


def printed(one: Connection) -> str:
    """As lib/ct-dpif.c prints it: what is 0 is left out."""

    def ends(side: Ends) -> str:
        rest = (
            f"sport={side.source_port},dport={side.destination_port}"
            if side.icmp is None
            else "id={},type={},code={}".format(*side.icmp)
        )
        return f"(src={side.source},dst={side.destination},{rest})"

    parts = [one.protocol, f"orig={ends(one.original)}", f"reply={ends(one.reply)}"]
    parts += [f"zone={one.zone}"] * bool(one.zone)
    parts += [f"timeout={one.timeout}"] * (one.timeout is not None)
    parts += [f"mark={one.mark}"] * bool(one.mark)
    parts += [f"labels={one.labels:#x}"] * bool(one.labels)
    parts += [f"protoinfo=(state={one.state})"] * bool(one.state)
    return ",".join(parts)


@settings(deadline=None)
@given(connections())
def test_every_connection_is_read_as_it_was_printed(one: Connection) -> None:
    assert parse_connection(printed(one)) == one


@settings(deadline=None)
@given(connections(), st.data())
def test_a_line_cut_or_altered_is_refused_or_read_and_nothing_else(
    one: Connection, data: st.DataObject
) -> None:
    text = printed(one)
    at = data.draw(st.integers(0, len(text)))
    altered = text[:at] + data.draw(st.text(max_size=3)) + text[at + data.draw(st.integers(0, 2)) :]
    try:
        found = parse_connection(altered)
    except ValueError:
        return
    assert 0 <= found.zone <= 0xFFFF and re.fullmatch(r"[a-z0-9]+", found.protocol)
    assert re.fullmatch(r"[0-9a-f.:]+", found.original.source) and re.fullmatch(r"[A-Z0-9_/]*", found.state)


@settings(deadline=None)
@given(st.text())
def test_any_text_is_refused_in_one_way(text: str) -> None:
    try:
        list(parse_connections(text))
    except ValueError:
        return
    assert not text.strip("\n\r\v\f\x1c\x1d\x1e\x85\u2028\u2029")


def test_a_connection_is_ended_in_the_bytes_that_ovs_ofctl_sends() -> None:
    """`ovs-ofctl ct-flush BRIDGE zone=5 ct_nw_src=10.0.0.1,...`, as it was recorded."""
    recorded = (
        "05040068000000020000232000000020110000000000000000000048000000000000001400000000000000000000ffff0a000001"
        "000000000001001400000000000000000000ffff0a000002000000000002000804d2000000030008003500000002000800050000"
    )
    one = Connection("udp", Ends("10.0.0.1", "10.0.0.2", 1234, 53), Ends("10.0.0.2", "10.0.0.1", 53, 1234), 5)
    assert flush_connection(2, one).hex() == recorded


@settings(deadline=None)
@given(connections())
def test_whatever_is_ended_is_a_whole_message_and_nothing_else_is(one: Connection) -> None:
    kind = one.original.icmp[1] if one.original.icmp else None
    assert one.endable == (
        one.protocol in ("tcp", "udp", "sctp")
        or (one.protocol, kind)
        in (
            ("icmp", 8),
            ("icmp", 13),
            ("icmp", 15),
        )
    )
    if one.endable:
        data = flush_connection(1, one)
        assert len(data) == int.from_bytes(data[2:4], "big") and len(data) % 8 == 0
    else:
        with pytest.raises(InternalError):
            flush_connection(1, one)
