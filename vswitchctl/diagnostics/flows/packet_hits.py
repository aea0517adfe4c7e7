"""Find the highest-priority flow that matches a packet in each table.

If some of the packet's fields are unknown, the result includes every flow that the packet could hit.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import reduce
from operator import and_, or_
from struct import unpack_from
from typing import NamedTuple

from vswitchctl.diagnostics.flows.would_match import (
    ALL_BITS,
    KnownFields,
    oxm_fields,
    would_match,
)
from vswitchctl.model.flow import FlowKey, FlowValue, priority, table_id
from vswitchctl.pipeline.actions import conjunction
from vswitchctl.pipeline.field_catalog import ALL_FIELDS, FIELD_ID_BITS
from vswitchctl.pipeline.fields import CONJ_ID

FieldMatches = Mapping[int, tuple[int, int]]
"""The match of a flow: a (value, mask) pair for each field, keyed by OXM class and field number."""

_MATCH_OFFSET = 3
"""A flow's key holds the table and the priority in three bytes, followed by the match."""

_FULL_MASKS = {
    header & FIELD_ID_BITS: field.full
    for field in ALL_FIELDS.values()
    for header in (field.header, field.action_header)
}
_CONJ_ID = CONJ_ID.header & FIELD_ID_BITS
_ACTION_HEADER_BYTES = 10
_SAMPLE_CONJUNCTION = conjunction(conj_id=0, clause=1, clauses=2)
_ENCODED_SAMPLE = b"".join(part for part in _SAMPLE_CONJUNCTION.parts if isinstance(part, bytes))
_CONJUNCTION = _ENCODED_SAMPLE[:_ACTION_HEADER_BYTES]
"""An encoded `conjunction` action begins with these bytes.

The clause number, the number of clauses and the conjunction ID follow.
"""


class _Clause(NamedTuple):
    """A flow with a `conjunction` action (ovs-fields(7)).

    It defines one condition of a larger match and does not forward packets itself.
    """

    number: int
    clause_count: int
    priority: int
    matches: FieldMatches


_ClausesById = defaultdict[tuple[int, int], list[_Clause]]
"""The clauses of each conjunction, by table and conjunction ID."""

_Shape = tuple[tuple[int, int], ...]
"""The (field, mask) pairs of a match, without the values."""

_Values = tuple[int, ...]
"""The values of a match, in the order of its shape."""


def find_hit_flows(flows: Iterable[tuple[FlowKey, FlowValue]], known: KnownFields) -> frozenset[FlowKey]:
    """Return the flows that a packet may hit. `known` holds the packet's known header values."""
    matching_flows = [(key, value) for key, value in flows if would_match(key[_MATCH_OFFSET:], known)]
    known_bits = {field: _known_bit_mask(field, known) for field in known}
    regular_flows, clauses_by_id = _separate_clauses(matching_flows, known_bits)
    # First collect the flows that the packet may match, and index those that can hide other flows.
    # Then drop each candidate that an indexed flow of higher priority hides.
    shadowing = _ShadowIndex()
    candidates = list[FlowKey]()
    for key in regular_flows:
        # These conditions of the flow remain open, because they test bits that are not known.
        open_matches = dict(_match_on_unknown_bits(_decode_match(key), known_bits))
        if _CONJ_ID not in open_matches:
            candidates.append(key)
            shadowing.add(key, open_matches)
            continue
        conj_id, _ = open_matches.pop(_CONJ_ID)
        clauses = clauses_by_id[table_id(key), conj_id]
        # A conjunctive flow is a candidate if the packet may satisfy all of its clauses.
        # It hides other flows only if the packet is certain to satisfy them.
        if _may_satisfy_conjunction(clauses):
            candidates.append(key)
            if _must_satisfy_conjunction(clauses, priority(key), open_matches):
                shadowing.add(key, open_matches)
    return frozenset(key for key in candidates if not shadowing.is_shadowed(key))


def _separate_clauses(
    flows: Iterable[tuple[FlowKey, FlowValue]], known_bits: Mapping[int, int]
) -> tuple[list[FlowKey], _ClausesById]:
    """Divide flows into the regular flows and the clauses of conjunctions."""
    regular_flows = list[FlowKey]()
    clauses_by_id: _ClausesById = defaultdict(list)
    for key, value in flows:
        conjunctions = list(_decode_conjunctions(value))
        if not conjunctions:
            regular_flows.append(key)
        for number, clause_count, conj_id in conjunctions:
            open_matches = _match_on_unknown_bits(_decode_match(key), known_bits)
            clause = _Clause(number, clause_count, priority(key), open_matches)
            clauses_by_id[table_id(key), conj_id].append(clause)
    return regular_flows, clauses_by_id


class _ShadowIndex:
    """An index for finding flows that are shadowed by higher-priority flows.

    For fast lookups, flows are grouped by their table and their match fields.
    """

    def __init__(self) -> None:
        # For each table and shape, this holds the highest priority of the flows that match each value.
        self._tables = defaultdict[int, dict[_Shape, dict[_Values, int]]](dict)

    def add(self, key: FlowKey, matches: FieldMatches) -> None:
        fields = sorted(matches.items())
        shape = tuple((field, mask) for field, (_value, mask) in fields)
        values = tuple(value for _field, (value, _mask) in fields)
        priorities = self._tables[table_id(key)].setdefault(shape, {})
        priorities[values] = max(priority(key), priorities.get(values, 0))

    def is_shadowed(self, key: FlowKey) -> bool:
        """Check whether a higher-priority flow matches every packet that this flow matches."""
        matches = _decode_match(key)
        for shape, priorities in self._tables[table_id(key)].items():
            values = _values_in_shape(matches, shape)
            if values is not None and priorities.get(values, 0) > priority(key):
                return True
        return False


def _values_in_shape(matches: FieldMatches, shape: _Shape) -> _Values | None:
    """Reduce a match to the bits of a shape. Return None if the match leaves one of those bits open."""
    values = []
    for field, shape_mask in shape:
        value, flow_mask = matches.get(field, (0, 0))
        if shape_mask & ~flow_mask:
            return None
        values.append(value & shape_mask)
    return tuple(values)


def _may_satisfy_conjunction(clauses: list[_Clause]) -> bool:
    """Check whether the clauses that the packet may match include every clause number."""
    if not clauses:
        return False
    numbers = {clause.number for clause in clauses}
    return len(numbers) >= clauses[0].clause_count


def _must_satisfy_conjunction(clauses: Iterable[_Clause], flow_priority: int, matches: FieldMatches) -> bool:
    """Check whether the given field values satisfy every clause of a conjunctive match.

    `flow_priority` is the OpenFlow priority of the clauses to check.
    """
    # A clause is satisfied if each of its conditions is also among the given ones.
    clause_count_by_number = {
        clause.number: clause.clause_count
        for clause in clauses
        if clause.priority == flow_priority and clause.matches.items() <= matches.items()
    }
    if not clause_count_by_number:
        return False
    required_count = next(iter(clause_count_by_number.values()))  # Every clause states the total.
    return len(clause_count_by_number) == required_count


def _decode_match(key: FlowKey) -> FieldMatches:
    """Return the value and the mask of each field that a flow matches."""
    matches = {}
    for field, value, mask in oxm_fields(key[_MATCH_OFFSET:]):
        is_exact = mask == ALL_BITS
        matches[field] = (value, _FULL_MASKS.get(field, ALL_BITS) if is_exact else mask)
    return matches


def _match_on_unknown_bits(matches: FieldMatches, known_bits: Mapping[int, int]) -> FieldMatches:
    """Remove the packet's known bits from a flow's match, and return the rest of the match.

    For example, if the packet is known to be TCP, 'tcp,reg0=5' becomes 'reg0=5'.
    """
    open_matches = {}
    for field, (value, mask) in matches.items():
        open_mask = mask & ~known_bits.get(field, 0)
        if open_mask:
            open_matches[field] = (value & open_mask, open_mask)
    return open_matches


def _known_bit_mask(field: int, known: KnownFields) -> int:
    """Return a mask of the known bits of a packet field.

    For example, if the field is either 0b10 or 0b11, every bit except the lowest is known.
    """
    alternatives = known[field]
    known_in_all = reduce(and_, (alternative.mask for alternative in alternatives))
    differing = reduce(or_, (alternative.value ^ alternatives[0].value for alternative in alternatives))
    return known_in_all & ~differing


def _decode_conjunctions(value: FlowValue) -> Iterator[tuple[int, int, int]]:
    """Yield the clause number, the clause count and the ID of each `conjunction` action of a flow."""
    offset = value.find(_CONJUNCTION)
    while offset >= 0:
        yield unpack_from(">BBI", value, offset + len(_CONJUNCTION))
        offset = value.find(_CONJUNCTION, offset + 1)
