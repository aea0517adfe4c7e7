"""Templates: what they refuse, how register bits merge, and that one flow and many are the same bytes."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.errors import InternalError
from vswitchctl.pipeline import actions as act
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.encode import Template, TemplateSet, Var, flow
from vswitchctl.pipeline.registers import DNS_NAME, LEARN, NETWORK, NO_FLOOD, OUT_PORT, REGISTERS
from vswitchctl.pipeline.tables import (
    BY_ID,
    CLASSIFY,
    CT_TO,
    FLOOD,
    L2_LEARNED,
    L2_LEARNING,
    L2_LOOKUP,
    OUTPUT,
    TABLES,
    Table,
)

ANY = Table(5, "any", frozenset(f.FIELDS) | frozenset(REGISTERS), frozenset(f.FIELDS) | {"out_port"})

LOOKUP = Template(
    L2_LOOKUP,
    100,
    {NETWORK: Var("network"), f.ETH_DST: Var("mac")},
    [act.load(OUT_PORT, Var("port"))],
    CT_TO,
    idle_timeout=3,
)


def test_a_flow_has_the_bytes_of_the_standard() -> None:
    made = LOOKUP(0x7600000000000001, network=5, mac=0x020000000001, port=9)
    assert made.key == bytes.fromhex("50 0064 80000606 020000000001 00010108 00000005 0000ffff")
    apply_actions = "0004 0020 00000000 ffff 0018 00002320 0007 001f 00010204 0000000000000009"
    assert made.value == bytes.fromhex(f"7600000000000001 0003 0000 0000 {apply_actions} 0001 0008 5a 000000")


def test_register_bits_merge_into_one_masked_field() -> None:
    made = flow(FLOOD, 1, {NO_FLOOD: 1})
    assert made.key == bytes.fromhex("52 0001 00010508 00000002 00000002")
    both = flow(ANY, 1, {LEARN: 1, NO_FLOOD: 1})
    assert both.key == bytes.fromhex("05 0001 00010508 00000003 00000003")
    swapped = flow(ANY, 1, {NO_FLOOD: 1, LEARN: 1})
    assert swapped == both


def test_several_variables_share_a_register() -> None:
    template = Template(ANY, 1, {NO_FLOOD: Var("no_flood"), LEARN: Var("learn")})
    assert template(0, learn=1, no_flood=0).key.hex().endswith("0000000100000003")
    assert template(0, learn=0, no_flood=1).key.hex().endswith("0000000200000003")


def test_a_full_mask_is_left_out() -> None:
    assert flow(ANY, 1, {f.ETH_DST: (5, (1 << 48) - 1)}) == flow(ANY, 1, {f.ETH_DST: 5})
    assert flow(ANY, 1, {f.ETH_DST: (0, 0)}) == flow(ANY, 1, {})


def test_a_register_value_of_zero_is_matched() -> None:
    assert flow(FLOOD, 1, {OUT_PORT: 0}).key.hex() == "520001" + "00010204" + "00000000"


REFUSED: dict[str, dict[str, Any]] = {
    "does not allow a match on field 'dl_type'": {"table": FLOOD, "match": {f.ETH_TYPE: 1}},
    "does not allow action load to set field 'network'": {
        "table": L2_LOOKUP,
        "actions": [act.load(NETWORK, 1)],
    },
    "does not allow action output to set field 'output'": {"table": L2_LOOKUP, "actions": [act.output(1)]},
    "is not allowed to send packets to table 'classify'": {"table": L2_LOOKUP, "goto": CLASSIFY},
    "is not allowed to send packets to table 'l2_lookup'": {
        "table": CLASSIFY,
        "actions": [act.resubmit(L2_LOOKUP)],
    },
    "cannot go backwards": {"table": Table(9, "loop", next=frozenset({"loop"})), "goto": Table(9, "loop")},
    "requires that field 'dl_type'": {"table": ANY, "match": {f.IPV4_SRC: 1}},
    "requires that field 'nw_proto'": {
        "table": ANY,
        "match": {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: f.PROTO_UDP, f.TCP_DST: 80},
    },
    "requires that field 'nw_proto' has one of these values": {
        "table": ANY,
        "match": {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: Var("any"), f.TCP_DST: 80},
    },
    "cannot be matched with a mask": {"table": ANY, "match": {f.IN_PORT: (0, 1)}},
    "outside the mask": {"table": ANY, "match": {f.ETH_DST: (3, 1)}},
    "is wider than field 'learn'": {"table": ANY, "match": {LEARN: (0, 2)}},
    "twice": {"table": ANY, "match": {LEARN: 1, f.REG[2]: 1}},
    "too large for an OpenFlow message": {"table": OUTPUT, "actions": [act.output(1)] * 5000},
}


@pytest.mark.parametrize("why", REFUSED)
def test_a_flow_its_table_does_not_allow_is_refused(why: str) -> None:
    wanted = REFUSED[why]
    with pytest.raises(InternalError, match=why):
        Template(wanted["table"], 1, wanted.get("match", {}), wanted.get("actions", ()), wanted.get("goto"))


def test_what_is_learned_must_be_allowed_too() -> None:
    with pytest.raises(InternalError, match="does not allow learned flows to use field 'dl_src'"):
        act.learn(L2_LEARNED, 1, [act.copy_spec(f.ETH_DST, f.ETH_SRC)])
    with pytest.raises(InternalError, match="not declared as a table for learned flows"):
        act.learn(L2_LOOKUP, 1, [])
    with pytest.raises(
        InternalError, match="cannot copy 48 bits of field 'dl_src' into 32 bits of field 'out_port'"
    ):
        act.load_spec(f.ETH_SRC, OUT_PORT)


@pytest.mark.parametrize(
    ("values", "why"),
    [
        ({"network": 0x10000, "mac": 1, "port": 1}, "0x10000 of variable 'network' does not fit"),
        ({"network": -1, "mac": 1, "port": 1}, "-0x1 of variable 'network' does not fit"),
        ({"network": 1, "mac": 1 << 48, "port": 1}, "does not fit"),
        ({"network": 1, "mac": 1, "port": 1 << 32}, "does not fit"),
        ({"network": 1, "mac": 1}, "received the variables \\(mac, network\\)"),
        ({"network": 1, "mac": 1, "port": 1, "more": 1}, "but received the variables"),
        ({"network": 1, "mac": 1, "other": 1}, "but received the variables"),
    ],
)
def test_variables_that_do_not_fit_are_refused(values: dict[str, int], why: str) -> None:
    with pytest.raises(InternalError, match=why):
        LOOKUP(1, **values)


def test_rows_that_do_not_fit_are_refused() -> None:
    with pytest.raises(InternalError, match="0x10000 of variable 'network' does not fit"):
        LOOKUP.rows([(1, 5, 1, 1), (1, 0x10000, 1, 1)])
    with pytest.raises(
        InternalError,
        match=(
            r"each flow needs 4 values, but has 3 "
            r"\(names of the required values: cookie, network, mac, port\)"
        ),
    ):
        LOOKUP.rows([(1, 5, 1)])
    with pytest.raises(InternalError, match="cookie"):
        LOOKUP.rows([(1 << 64, 5, 1, 1)])
    assert LOOKUP.rows([]) == {}


IPV6 = Template(
    ANY,
    7,
    {
        f.ETH_TYPE: f.ETH_TYPE_IPV6,
        f.IPV6_SRC: (Var("net"), (1 << 128) - (1 << 64)),
        f.IPV6_DST: Var("address"),
        NETWORK: Var("network"),
        f.REG[0]: (Var("high"), 0xFFFF0000),
    },
    [act.set_vlan(Var("vid")), act.set_field(f.ETH_SRC, Var("mac"))],
)
U64 = st.integers(0, (1 << 64) - 1)
U16 = st.integers(0, (1 << 16) - 1)
ROW = st.tuples(
    U64,
    U64.map(lambda n: n << 64),
    st.integers(0, (1 << 128) - 1),
    U16,
    U16.map(lambda n: n << 16),
    st.integers(0, 0x1FFF),
    st.integers(0, (1 << 48) - 1),
)


@given(st.lists(ROW, min_size=1, max_size=20))
def test_one_by_one_and_in_bulk_are_the_same_bytes(rows: list[tuple[int, ...]]) -> None:
    names = IPV6.vars
    singles = [IPV6(row[0], **dict(zip(names, row[1:], strict=True))) for row in rows]
    assert IPV6.rows(rows) == dict(singles)


@given(ROW)
def test_a_template_and_constants_are_the_same_bytes(row: tuple[int, ...]) -> None:
    cookie, net, address, network, high, vid, mac = row
    match = {
        f.ETH_TYPE: f.ETH_TYPE_IPV6,
        f.IPV6_SRC: (net, (1 << 128) - (1 << 64)),
        f.IPV6_DST: address,
        NETWORK: network,
        f.REG[0]: (high, 0xFFFF0000),
    }
    constant = flow(ANY, 7, match, [act.set_vlan(vid), act.set_field(f.ETH_SRC, mac)], cookie=cookie)
    assert IPV6(cookie, **dict(zip(IPV6.vars, row[1:], strict=True))) == constant


@given(ROW)
def test_flows_of_a_set_are_the_same_bytes_as_of_each_template(row: tuple[int, ...]) -> None:
    cookie = row[0]
    values = dict(zip(IPV6.vars, row[1:], strict=True))
    values["port"] = 9
    own = {name: values[name] for name in LOOKUP.vars}
    several = TemplateSet(IPV6, LOOKUP)
    assert several.vars == (*IPV6.vars, "port")
    assert list(several(cookie, **values)) == [
        IPV6(cookie, **{name: values[name] for name in IPV6.vars}),
        LOOKUP(cookie, **own),
    ]


def test_a_set_refuses_what_one_of_its_templates_cannot_hold() -> None:
    several = TemplateSet(LOOKUP, Template(ANY, 1, {f.VLAN_VID: Var("port")}))
    with pytest.raises(
        InternalError, match="tables 'l2_lookup, any', the value 0x10000 of variable 'port' does not fit"
    ):
        several(1, network=1, mac=1, port=0x10000)
    with pytest.raises(InternalError, match="but received the variables"):
        several(1, network=1, port=1)
    assert list(TemplateSet()(1)) == []


def test_tables_are_ordered_and_lead_forward_to_tables_that_exist() -> None:
    assert [table.id for table in TABLES] == sorted(BY_ID)
    names = {table.name: table for table in TABLES}
    for table in TABLES:
        # A flood in parts looks itself up again, and one that was counted begins. A packet that has renewed
        # its connection is held against the rules again, and one that began a lost connection is looked up
        # again. What was translated (NAT) goes back to its router. Nothing else leads back.
        back = {
            "flood": "flood",
            # A mirrored copy leaves through table output, but in the sensor's network.
            **dict.fromkeys(("mirror_from", "mirror_reply", "mirror_once"), "output"),
            "gateway": "gateway",  # An ARP packet is looked up again after its sender is learned.
            "port_security": "port_security",  # A fragment is looked up again after its ports are read.
            "unknown_storm": "flood",
            "notices": "notices",  # A request is looked up again after it has been disarmed.
            # A frame is looked up again after it has been marked for the first of several equal paths.
            "l2_learning": "l2_learning",
            "l2_lookup": "l2_lookup",
            "acl_from": "acl_set_from",
            "acl_to": "acl_set_to",
            "acl_set_from": "acl_set_from",
            "acl_set_to": "acl_set_to",
            # Audit mode clears the verdict, and looks the packet up again.
            "commit_from": "commit_from",
            "commit_to": "commit_to",
            "nat_in": "nat_in_done",
            "nat_fragments": "nat_in_done",
            # A related packet or a new connection with a helper passes conntrack a second time.
            "nat_in_done": "nat_in_done",
            "nat_out_done": "nat_out_done",
            "nat_out": "nat_out_done",
            # Routed DHCP is looked up a second time, without its exemption.
            "ct_from": "ct_from",
            "ct_to": "ct_to",
            # A packet that enters by a routed outside network continues in the inner router.
            "route": "route",
            # Table punt only copies a logged packet, and then returns.
            "hairpin_rules": "punt",
        }
        # Table nat_target looks a packet up once for each port bit, and then sends it through conntrack.
        backward = {"nat_target", "nat_in_done"} if table.name == "nat_target" else {back.get(table.name)}
        if table.name == "forward_reply":  # It returns a packet to where table gateway would have sent it.
            backward = {"gateway", "l2_learning"}
        if table.name == "hairpin":  # It visits the rules of each receiver, and then returns the packet.
            backward = {"hairpin", "hairpin_rules", "nat_out_done", "ct_to"}
        if table.name == "hairpin_reply":
            backward = {"hairpin_reply", "hairpin_reply_rules", "nat_in_done", "ct_to"}
        assert all(names[name].id > table.id for name in table.next - backward), table.name
        assert table.matches <= set(f.FIELDS) | set(REGISTERS) | {DNS_NAME.name}
        assert table.purpose
    assert L2_LEARNING.sets == {
        f"learn:{L2_LEARNED.name}",
        "first_path",
        "learn:outer_learned",
        "arp_learned",
    }


def test_register_bits_do_not_overlap() -> None:
    taken: dict[str, int] = {}
    for bits in REGISTERS.values():
        assert not taken.get(bits.field.name, 0) & bits.mask, bits.name
        taken[bits.field.name] = taken.get(bits.field.name, 0) | bits.mask


@given(st.lists(st.integers(0, 2**48 - 1), max_size=5))
def test_flows_for_each_value_are_those_made_one_by_one(macs: list[int]) -> None:
    assert list(LOOKUP.each(7, "mac", macs, network=5, port=9)) == [
        LOOKUP(7, network=5, mac=mac, port=9) for mac in macs
    ]


def test_each_refuses_a_value_that_is_too_wide_and_a_variable_of_actions() -> None:
    with pytest.raises(InternalError, match="does not fit"):
        LOOKUP.each(7, "mac", [1, 1 << 48], network=5, port=9)
    with pytest.raises(InternalError, match="variable 'port' is allowed only in the match"):
        LOOKUP.each(7, "port", [1, 2], network=5, mac=1)
