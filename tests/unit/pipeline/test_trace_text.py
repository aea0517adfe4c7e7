"""What Open vSwitch printed for real, parsed; and text that no Open vSwitch prints."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.paths import ROOT
from vswitchctl.diagnostics.tracing.conntrack_entries import match_conntrack_entry
from vswitchctl.pipeline.trace_text import LengthCheck, Output, flow_text, headers, parse_trace

TRACES = ROOT / "tests/golden/trace"


def text(name: str) -> str:
    return (TRACES / f"{name}.txt").read_text()


def test_a_way_ends_at_conntrack_and_says_where_it_resumes() -> None:
    traced = parse_trace(text("conntrack"))
    assert [step.table for step in traced.steps] == [0, 10, 11, 20, 30, 40]
    last = traced.steps[-1]
    assert (last.match, last.priority, last.cookie) == ("ip,in_port=3", 100, 0x76B1409FB4EC0000)
    assert last.actions == (
        "load:0x2->reg3[0..15]",
        "load:0x312dbbb5->reg4[]",
        "ct(table=50,zone=reg3[0..15])",
    )
    (fork,) = traced.forks
    assert (fork.bridge, fork.table, fork.step) == ("br-web", 50, 5)
    assert "ct_zone=2" in fork.flow and "reg4=0x312dbbb5" in fork.flow
    assert not traced.outputs and not traced.commits


def test_a_resumed_way_commits_and_leaves() -> None:
    traced = parse_trace(text("resumed"))
    assert [step.table for step in traced.steps] == [100, 105, 110, 120]
    assert traced.steps[0].cookie & 0xFFFF == 4
    assert traced.steps[1].actions == ("ct(commit,zone=reg3[0..15])", "goto_table:110")
    assert traced.outputs == (Output("br-web", 2, None, 3),)
    assert traced.commits == {1}


def test_matches_that_made_up_a_conjunction_are_no_actions() -> None:
    """Open vSwitch 3.3 and later list them below the step; this is of 3.5."""
    traced = parse_trace(text("conjunction"))
    assert [(step.table, step.actions) for step in traced.steps[:2]] == [
        (95, ("load:0x2bef5066->reg4[]", "goto_table:100")),
        (100, ("controller(userdata=76.10)", "goto_table:105")),
    ]
    assert traced.outputs == (Output("br-a", 3, None, 4),)


def test_a_flood_over_a_patch_port_belongs_to_the_bridges_it_passes() -> None:
    traced = parse_trace(text("flood"))
    assert [(one.bridge, one.port, one.vid) for one in traced.outputs] == [
        ("br-b", 1, None),
        ("br-b", 3, 1),
        ("br-c", 3, None),
        ("br-b", 5, 1),
    ]
    missed = [step for step in traced.steps if step.priority is None]
    assert [(step.bridge, step.table, step.actions) for step in missed] == [
        ("br-b", 81, ("drop",)),
        ("br-c", 81, ("drop",)),
    ]
    flood = next(step for step in traced.steps if (step.bridge, step.table) == ("br-b", 82))
    assert flood.actions == tuple(
        part for port in (1, 3, 4, 5) for part in (f"load:{port:#x}->reg1[]", "resubmit(,120)")
    )
    assert traced.steps[-1].actions == (
        "push_vlan:0x8100",
        "set_field:4097->vlan_vid",
        "output:5",
        "pop_vlan",
    )


def test_an_answer_of_the_switch_changes_the_packet() -> None:
    traced = parse_trace(text("answered"))
    assert traced.outputs[0].port == 3
    fields = headers(traced.final)
    assert (fields["nw_src"], fields["icmp_type"]) == ("10.1.0.1", "0")
    assert "reg0" not in fields and "in_port" not in fields and "metadata" not in fields
    assert "reg0" in headers(traced.final, registers=True)


def test_of_a_measured_packet_the_way_of_a_short_one_is_told() -> None:
    traced = parse_trace(text("measured"))
    tables = [step.table for step in traced.steps if step.bridge == "br-l"]
    assert tables == [0, 10, 11, 20, 30, 40, 60, 62, 63, 64, 80, 90, 110, 120]
    assert traced.measured == LengthCheck(1514, step=7, table=63)
    assert traced.steps[7].actions == (
        "load:0x5dc->reg5[16..31]",
        "check_pkt_larger(1514)->reg5[2]",
        "goto_table:63",
    )
    assert traced.outputs == (Output("br-l", 2, 2, 13), Output("br-r", 4, None, 21))
    assert headers(traced.final, registers=True)["reg0"] == "0x1", "as it was when it was measured"


def test_fields_as_a_trace_takes_them() -> None:
    six = "recirc_id=0x8,ct_state=new|trk,eth,icmp6,in_port=3,ipv6_src=fd00::1,icmp_type=128,icmp_code=0"
    assert flow_text(headers(six)) == "icmp6,ipv6_src=fd00::1,icmpv6_type=128,icmpv6_code=0"
    assert (
        flow_text(headers("udp,nw_src=10.1.0.1,tp_src=5,tp_dst=6"))
        == "udp,nw_src=10.1.0.1,udp_src=5,udp_dst=6"
    )
    assert flow_text({"nw_ttl": "64", "tcp": ""}) == "tcp,nw_ttl=64"


@given(st.text() | st.text(alphabet='0123. \n,=>-()bridge"output:priority cookiexFlow'))
def test_any_text_is_a_trace_or_none(noise: str) -> None:
    with pytest.raises(ValueError, match="does not contain a packet trace"):
        parse_trace(noise.replace("Flow: ", ""))
    parse_trace(f"Flow: in_port=1\n\n{noise}")


CONNECTION = (
    "tcp,orig=(src=10.1.0.21,dst=10.1.0.11,sport=40000,dport=80),"
    "reply=(src=10.1.0.11,dst=10.1.0.21,sport=80,dport=40000),zone=1,mark=1,protoinfo=(state=ESTABLISHED)"
)


def test_a_connection_is_known_from_both_sides() -> None:
    forth = ("6", "10.1.0.21", "10.1.0.11", "40000", "80")
    back = ("6", "10.1.0.11", "10.1.0.21", "80", "40000")
    assert match_conntrack_entry(CONNECTION, forth) == ("est|trk", 1)
    assert match_conntrack_entry(CONNECTION.replace(",mark=1", ""), back) == ("est|rpl|trk", 0)
    assert match_conntrack_entry(CONNECTION, ("17", *forth[1:])) is None
    carried = CONNECTION.replace(",mark=1", ",mark=6")
    assert match_conntrack_entry(carried, forth) == ("est|rpl|trk", 2), "it stands the wrong way round"
    assert match_conntrack_entry(CONNECTION, (*forth[:3], "40001", "80")) is None


@pytest.mark.parametrize(
    ("megaflow", "bits"),
    [
        ("Megaflow: recirc_id=0,eth,tcp,in_port=3,nw_src=10.1.0.0/24,nw_frag=no", 0),
        ("Megaflow: eth,tcp,tp_src=0x8000/0x8000,tp_dst=0x50/0x7ff0", 0xFFF0),
        ("Megaflow: ct_nw_proto=6,ct_tp_dst=80,eth,tcp", 0xFFFF),
        ("", 0xFFFF),
    ],
)
def test_the_megaflow_says_which_bits_of_the_ports_were_read(megaflow: str, bits: int) -> None:
    assert parse_trace(re.sub(r"Megaflow: .*", megaflow, text("resumed"))).port_bits == bits
