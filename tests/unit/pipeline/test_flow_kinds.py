"""Flows that a switch judges alike are one kind, and what it may judge apart is none."""

from vswitchctl.model.flow import Flow
from vswitchctl.pipeline.actions import Action, encoded, load, move, output, set_field
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.fields import CT_STATE, ETH_DST, ETH_SRC, IN_PORT
from vswitchctl.pipeline.flow_kinds import MAX_CACHED_LAYOUTS, Kinds, kind, remove_meter, split_by_action
from vswitchctl.pipeline.registers import NETWORK
from vswitchctl.pipeline.tables import Table

NAMES = frozenset({"in_port", "dl_src", "dl_dst", "output", "network", "meter"})
TABLE = Table(200, "one", NAMES, NAMES)
OTHER = Table(201, "other", NAMES, NAMES)
TRACKED = Table(202, "tracked", frozenset({"ct_state"}))


def made(*actions: Action, table: Table = TABLE, match: Match | None = None, priority: int = 5) -> Flow:
    return flow(table, priority, match or {IN_PORT: 1}, actions, cookie=priority)


def test_values_do_not_tell_kinds_apart() -> None:
    a = made(load(NETWORK, 1), set_field(ETH_DST, 1), output(1))
    b = made(load(NETWORK, 2), set_field(ETH_DST, 2), output(2), match={IN_PORT: 2}, priority=6)
    assert a != b and kind(*a) == kind(*b)


def test_tables_fields_actions_and_reserved_ports_do() -> None:
    flows = [
        made(output(1)),
        made(output(1), table=OTHER),
        made(output(1), match={ETH_SRC: 1}),
        made(output(1), match={ETH_SRC: (1, 1)}),
        made(output(0xFFFFFFFD)),
        made(output(1), output(1)),
        made(set_field(ETH_DST, 1)),
        made(set_field(ETH_SRC, 1)),
        made(),
    ]
    assert len({kind(*one) for one in flows}) == len(flows)


def test_a_flow_is_taken_apart_into_its_actions() -> None:
    actions = [load(NETWORK, 3), set_field(ETH_DST, 1), output(1)]
    whole = made(*actions)
    assert [(encoded(action), made(action).value) for action in actions] == list(split_by_action(whole.value))
    assert remove_meter(whole.value) == whole.value
    metered = whole.value[:14] + bytes.fromhex("0006000800000007") + whole.value[14:]
    assert remove_meter(metered) == whole.value and kind(whole.key, metered) == kind(*whole)


def test_many_flows_have_the_same_kinds_as_each_by_itself() -> None:
    kinds = Kinds()
    metered = bytes.fromhex("0006000800000007")
    for number in (*range(1, MAX_CACHED_LAYOUTS + 9), 0xFFFFFFFD):
        for one in (
            made(output(number)),
            made(load(NETWORK, number % 99), output(1)),
            made(set_field(ETH_DST, number), match={ETH_SRC: number}),
            made(move(ETH_SRC, ETH_DST, number % 48 + 1)),
            made(match={CT_STATE: (number & 0x21, 0x21)}, table=TRACKED),
        ):
            value = one.value[:14] + metered + one.value[14:]
            assert kinds.of(*one) == kind(*one) == kinds.of(one.key, value)
