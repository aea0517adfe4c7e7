"""Find the highest-priority flow that matches a packet in each table.

If some of the packet's fields are unknown, the result includes every flow that the packet could hit.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import reduce
from operator import and_, or_
from struct import unpack_from
from typing import NamedTuple

from vswitchctl.diagnostics.flows.would_match import FIELD_ID_BITS, KnownFields, oxm_fields, would_match
from vswitchctl.model.flow import FlowKey, FlowValue, priority, table_id
from vswitchctl.pipeline.actions import conjunction
from vswitchctl.pipeline.fields import CONJ_ID, FIELDS

FieldMatches = Mapping[int, tuple[int, int]]
"""The match of a flow: a (value, mask) pair for each field, keyed by OXM class and field number."""

_FULL_MASKS = {
    header & FIELD_ID_BITS: field.full
    for field in FIELDS.values()
    for header in (field.header, field.action_header)
}
_CONJ_ID = CONJ_ID.header & FIELD_ID_BITS
_CONJUNCTION = b"".join(part for part in conjunction(0, 1, 2).parts if isinstance(part, bytes))[:10]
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


def find_hit_flows(flows: Iterable[tuple[FlowKey, FlowValue]], known: KnownFields) -> frozenset[FlowKey]:
    """Return the flows that a packet may hit. `known` holds the packet's known header values."""
    # A flow's key holds the table and the priority in three bytes, followed by the match.
    matching_flows = [(key, value) for key, value in flows if would_match(key[3:], known)]
    known_bits = {field: _known_bit_mask(field, known) for field in known}
    clauses = defaultdict[tuple[int, int], list[_Clause]](list)
    regular_flows = list[FlowKey]()
    for key, value in matching_flows:
        parts = list(_decode_conjunctions(value))
        for clause, clause_count, conj_id in parts:
            open_matches = _match_on_unknown_bits(_decode_match(key), known_bits)
            clauses[table_id(key), conj_id].append(_Clause(clause, clause_count, priority(key), open_matches))
        if not parts:
            regular_flows.append(key)
    shadowing = _ShadowIndex()
    candidates = list[FlowKey]()
    for key in regular_flows:
        open_matches = dict(_match_on_unknown_bits(_decode_match(key), known_bits))
        conjunctive = _CONJ_ID in open_matches
        conj_id, _ = open_matches.pop(_CONJ_ID, (0, 0))
        matching_clauses = clauses[table_id(key), conj_id]
        if conjunctive and not _has_every_clause(matching_clauses):
            continue  # A conjunctive flow matches only if the packet satisfies all of its clauses.
        candidates.append(key)
        if not conjunctive or _satisfies_all_clauses(matching_clauses, priority(key), open_matches):
            shadowing.add(key, open_matches)
    return frozenset(key for key in candidates if not shadowing.is_shadowed(key))


class _ShadowIndex:
    """An index for finding flows that are shadowed by higher-priority flows.

    For fast lookups, flows are grouped by their table and their match fields.
    """

    def __init__(self) -> None:
        # {table: {shape: {values: highest priority}}}. A shape lists the (field, mask) pairs of a match.
        self._tables = defaultdict[int, dict[tuple[tuple[int, int], ...], dict[tuple[int, ...], int]]](dict)

    def add(self, key: FlowKey, matches: FieldMatches) -> None:
        fields = sorted(matches.items())
        shape = tuple((field, mask) for field, (_, mask) in fields)
        highest = self._tables[table_id(key)].setdefault(shape, {})
        values = tuple(value for _, (value, _) in fields)
        highest[values] = max(priority(key), highest.get(values, 0))

    def is_shadowed(self, key: FlowKey) -> bool:
        """Check whether a higher-priority flow matches every packet that this flow matches."""
        matches = _decode_match(key)
        for shape, highest in self._tables[table_id(key)].items():
            values_of_shape = [matches.get(field, (0, 0)) for field, _ in shape]
            shape_tests_more_bits = any(
                mask & ~flow_mask for (_, mask), (_, flow_mask) in zip(shape, values_of_shape, strict=True)
            )
            if shape_tests_more_bits:
                continue
            values = tuple(value & mask for (_, mask), (value, _) in zip(shape, values_of_shape, strict=True))
            if highest.get(values, 0) > priority(key):
                return True
        return False


def _has_every_clause(clauses: list[_Clause]) -> bool:
    return bool(clauses) and len({clause.number for clause in clauses}) >= clauses[0].clause_count


def _satisfies_all_clauses(clauses: Iterable[_Clause], flow_priority: int, matches: FieldMatches) -> bool:
    """Check whether the given field values satisfy every clause of a conjunctive match.

    `flow_priority` is the OpenFlow priority of the clauses to check.
    """
    met = {
        clause_flow.number: clause_flow.clause_count
        for clause_flow in clauses
        if clause_flow.priority == flow_priority and clause_flow.matches.items() <= matches.items()
    }
    return bool(met) and len(met) == next(iter(met.values()))


def _decode_match(key: FlowKey) -> FieldMatches:
    """Return the value and the mask of each field that a flow matches."""
    matches = {}
    for field, value, mask in oxm_fields(key[3:]):
        matches[field] = value, _FULL_MASKS.get(field, -1) if mask < 0 else mask
    return matches


def _match_on_unknown_bits(matches: FieldMatches, certain: Mapping[int, int]) -> FieldMatches:
    """Remove the packet's known bits from a flow's match, and return the rest of the match.

    For example, if the packet is known to be TCP, 'tcp,reg0=5' becomes 'reg0=5'.
    """
    open_bits = ((field, value, mask & ~certain.get(field, 0)) for field, (value, mask) in matches.items())
    return {field: (value & mask, mask) for field, value, mask in open_bits if mask}


def _known_bit_mask(field: int, known: KnownFields) -> int:
    """Return a mask of the known bits of a packet field.

    For example, if the field is either 0b10 or 0b11, every bit except the lowest is known.
    """
    parts = known[field]
    known_in_all = reduce(and_, (alternative.mask for alternative in parts))
    differing = reduce(or_, (alternative.value ^ parts[0].value for alternative in parts))
    return known_in_all & ~differing


def _decode_conjunctions(value: FlowValue) -> Iterator[tuple[int, int, int]]:
    """Yield the clause number, the clause count and the ID of each `conjunction` action of a flow."""
    offset = value.find(_CONJUNCTION)
    while offset >= 0:
        yield unpack_from(">BBI", value, offset + len(_CONJUNCTION))
        offset = value.find(_CONJUNCTION, offset + 1)
