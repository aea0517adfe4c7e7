"""What a packet hits: held against a look-up of whole packets, of which the question does not name all."""

from typing import NamedTuple

from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.diagnostics.flows.packet_hits import find_hit_flows
from vswitchctl.diagnostics.flows.would_match import known_fields
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import conjunction
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.registers import ACL_SET
from vswitchctl.pipeline.tables import ACL_TO

TCP = {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: f.PROTO_TCP}


class Rule(NamedTuple):
    """A flow: (value, mask) of a port that is known, and of a register that is not."""

    priority: int
    port: tuple[int, int]
    acl: tuple[int, int]

    @property
    def flow(self) -> Flow:
        match = {**TCP, f.CT_STATE: f.CT_VALID, f.CT_NW_PROTO: 6, f.CT_TP_DST: self.port, ACL_SET: self.acl}
        return flow(ACL_TO, self.priority, match)

    def matches(self, port: int, acl: int) -> bool:
        pairs = ((port, self.port), (acl, self.acl))
        return all(one & mask == value for one, (value, mask) in pairs)


pairs = st.builds(lambda value, mask: (value & mask, mask), st.integers(0, 3), st.integers(1, 3))


@given(st.lists(st.builds(Rule, st.integers(1, 5), pairs, pairs), max_size=12), st.integers(0, 3))
def test_the_flow_that_is_hit_is_never_left_out(rules: list[Rule], port: int) -> None:
    found = find_hit_flows([rule.flow for rule in rules], known_fields([f"tcp,tcp_dst={port}"], whole=True))
    wanted = set()
    for acl in range(4):
        matching = [rule for rule in rules if rule.matches(port, acl)]
        highest = max((rule.priority for rule in matching), default=0)
        wanted |= {rule.flow.key for rule in matching if rule.priority == highest}
    assert wanted <= found
    # What two of higher priority take only together stays: it costs a line, and no wrong answer.
    assert all(
        len({r.acl for r in rules if r.priority > one.priority}) > 1
        for one in rules
        if one.flow.key in found - wanted
    )


def test_a_conjunction_is_hit_where_each_of_its_conditions_is_met() -> None:
    """Its conditions are flows, too, which no packet hits."""
    acl = {ACL_SET: 7}
    ip = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
    verdict = flow(ACL_TO, 9, {**acl, f.CONJ_ID: 5})
    rest = flow(ACL_TO, 1, acl)
    other = flow(ACL_TO, 1, {ACL_SET: 8})
    clauses = [
        *(flow(ACL_TO, 9, {**acl, **ip, f.IPV4_SRC: one}, [conjunction(5, 1, 2)]) for one in (1, 2)),
        *(flow(ACL_TO, 9, {**acl, **TCP, f.TCP_DST: one}, [conjunction(5, 2, 2)]) for one in (80, 81)),
    ]

    def hit(packet: str) -> frozenset[bytes]:
        return find_hit_flows([verdict, rest, other, *clauses], known_fields([packet], whole=True))

    assert hit("tcp,ip_src=0.0.0.1,tcp_dst=81") == {verdict.key, other.key}
    assert hit("tcp,ip_src=0.0.0.3,tcp_dst=81") == {rest.key, other.key}
    assert hit("tcp,tcp_dst=80") == {verdict.key, rest.key, other.key}, "its source is not known"
