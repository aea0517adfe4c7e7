"""The standard actions, bands and names that Open vSwitch refuses or that only Ryu has, and invalid input."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from os_ken.ofproto import ofproto_v1_3 as ofp
from os_ken.ofproto import ofproto_v1_3_parser as parser

from vswitchctl.diagnostics.flows.field_names import fields_named
from vswitchctl.diagnostics.flows.packet_fields import parse_headers
from vswitchctl.drivers.openflow.foreign_actions import foreign_action_text
from vswitchctl.errors import UserError
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.pipeline.field_catalog import ALL_BY_HEADER, canonical_name
from vswitchctl.pipeline.meters import meter_parts, meter_text


def serialized(item: Any) -> bytes:
    data = bytearray()
    item.serialize(data, 0)
    return bytes(data)


@pytest.mark.parametrize(
    ("action", "text"),
    [
        (parser.OFPActionCopyTtlOut(), "copy_ttl_out"),
        (parser.OFPActionCopyTtlIn(), "copy_ttl_in"),
        (parser.OFPActionPushPbb(0x88E7), "push_pbb:0x88e7"),
        (parser.OFPActionPopPbb(), "pop_pbb"),
        (parser.OFPActionSetField(pbb_isid=5), "set_field:0x5->pbb_isid"),
    ],
)
def test_a_standard_action_that_the_switch_lacks_has_a_name(action: Any, text: str) -> None:
    assert actions_text(serialized(action), foreign_action_text) == text


def test_an_action_of_openflow_10_keeps_its_name() -> None:
    """The switch reports this form if the flow does not say whether the port is one of TCP or UDP."""
    assert actions_text(bytes.fromhex("000a 0008 0050 0000")) == "mod_tp_dst:80"


def test_a_band_that_remarks_is_decoded() -> None:
    value = ofp.OFPMF_KBPS.to_bytes(2, "big") + serialized(parser.OFPMeterBandDscpRemark(900, 0, 2))
    assert meter_text(value) == "kbps,band=type=dscp_remark,rate=900,prec_level=2"
    assert meter_parts(value) == ("kbps", 900, 0)


def test_each_name_of_ryu_selects_the_field_with_its_header() -> None:
    for field in ofp.oxm_types:
        if field.name.startswith("nsh_"):
            continue
        assert fields_named(field.name)
        if isinstance(field.num, int):  # The number of an experimenter's field is a tuple.
            assert ALL_BY_HEADER[field.num << 9].name == canonical_name(field.name)


def test_a_trace_takes_the_names_of_ryu_but_no_field_that_it_cannot_follow() -> None:
    headers = parse_headers("eth_type=0x800,ip_proto=6,ipv4_dst=10.0.0.1,tp_dst=80")
    assert headers == {"tcp": "", "nw_dst": "10.0.0.1", "tcp_dst": "80"}
    for text in ("mpls", "mpls_label=5", "vlan_tci=0x1005"):
        with pytest.raises(UserError, match="cannot follow"):
            parse_headers(text)


HEADS = [(0xFFFF, bytes.fromhex("00002320") + subtype.to_bytes(2, "big")) for subtype in range(52)]
HEADS += [(kind, b"") for kind in range(30)]


@given(st.binary(max_size=64))
def test_no_action_makes_the_decoder_raise(arguments: bytes) -> None:
    for kind, vendor in HEADS:
        body = (vendor + arguments).ljust(4, b"\0")
        action = kind.to_bytes(2, "big") + (4 + len(body)).to_bytes(2, "big") + body
        assert actions_text(action, foreign_action_text)
