"""Find the flows that a packet hits: in each table the matching one of highest priority. Pure.

Some fields of the packet are mostly unknown: registers, and the ingress port. Flows that differ only in those
all stay, for each may be hit. A flow is left out only where it is shadowed: every packet that matches it also
matches one of higher priority.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import reduce
from operator import and_, or_
from struct import unpack_from
from typing import NamedTuple

from vswitchctl.diagnostics.flows.would_match import KnownFields, oxm_fields, would_match
from vswitchctl.model.flow import FlowKey, FlowValue, priority, table_id
from vswitchctl.pipeline.actions import conjunction
from vswitchctl.pipeline.fields import CONJ_ID, FIELDS

FieldMatches = Mapping[int, tuple[int, int]]
"""Field, as in `KnownFields` -> value and mask."""

_FULL = {header & ~0x1FF: one.full for one in FIELDS.values() for header in (one.header, one.action_header)}
_CONJ_ID = CONJ_ID.header & ~0x1FF
_CONJUNCTION = b"".join(part for part in conjunction(0, 1, 2).parts if isinstance(part, bytes))[:10]
"""What the action begins with; clause, number of clauses and id follow."""


class _Clause(NamedTuple):
    """A flow that is one condition of a conjunctive match (ovs-fields(7)), and is never hit itself."""

    number: int
    of: int
    priority: int
    wants: FieldMatches


def hits(flows: Iterable[tuple[FlowKey, FlowValue]], known: KnownFields) -> frozenset[FlowKey]:
    """The flows of a bridge that a packet of which this is known may hit: in most tables one."""
    fitting = [(key, value) for key, value in flows if would_match(key[3:], known)]
    certain = {field: _certain(field, known) for field in known}
    clauses = defaultdict[tuple[int, int], list[_Clause]](list)
    possible = list[FlowKey]()
    for key, value in fitting:
        parts = list(_conditions(value))
        for clause, of, conj_id in parts:
            wants = _unknown(_wants(key), certain)
            clauses[table_id(key), conj_id].append(_Clause(clause, of, priority(key), wants))
        if not parts:
            possible.append(key)
    shadowing = _Before()
    candidates = list[FlowKey]()
    for key in possible:
        wants = dict(_unknown(_wants(key), certain))
        conjunctive = _CONJ_ID in wants
        conj_id, _ = wants.pop(_CONJ_ID, (0, 0))
        met = clauses[table_id(key), conj_id]
        if conjunctive and len({clause_flow.number for clause_flow in met}) < (met[0].of if met else 1):
            continue  # one of its conditions has no flow that would match
        candidates.append(key)
        if not conjunctive or _all_met(met, priority(key), wants):
            shadowing.add(key, wants)
    return frozenset(key for key in candidates if not shadowing.takes(key))


class _Before:
    """Flows by table and matched fields; those that match the same fields are one look-up."""

    def __init__(self) -> None:
        self._tables = defaultdict[int, dict[tuple[tuple[int, int], ...], dict[tuple[int, ...], int]]](dict)

    def add(self, key: FlowKey, wants: FieldMatches) -> None:
        fields = sorted(wants.items())
        shape = tuple((field, mask) for field, (_, mask) in fields)
        highest = self._tables[table_id(key)].setdefault(shape, {})
        values = tuple(value for _, (value, _) in fields)
        highest[values] = max(priority(key), highest.get(values, 0))

    def takes(self, key: FlowKey) -> bool:
        """Whether a flow is shadowed: every packet that matches it matches one of higher priority, too."""
        wants = _wants(key)
        for shape, highest in self._tables[table_id(key)].items():
            values_of_shape = [wants.get(field, (0, 0)) for field, _ in shape]
            if any(mask & ~had for (_, mask), (_, had) in zip(shape, values_of_shape, strict=True)):
                continue
            values = tuple(value & mask for (_, mask), (value, _) in zip(shape, values_of_shape, strict=True))
            if highest.get(values, 0) > priority(key):
                return True
        return False


def _all_met(clauses: Iterable[_Clause], level: int, wants: FieldMatches) -> bool:
    """Whether a packet with these wants certainly meets a flow of each condition, at this priority."""
    met = {
        clause_flow.number: clause_flow.of
        for clause_flow in clauses
        if clause_flow.priority == level and clause_flow.wants.items() <= wants.items()
    }
    return bool(met) and len(met) == next(iter(met.values()))


def _wants(key: FlowKey) -> FieldMatches:
    """All that a flow matches on."""
    wants = {}
    for field, value, mask in oxm_fields(key[3:]):
        wants[field] = value, _FULL.get(field, -1) if mask < 0 else mask
    return wants


def _unknown(wants: FieldMatches, certain: Mapping[int, int]) -> FieldMatches:
    """The part of a match that the known fields of the packet leave open."""
    open_bits = ((field, value, mask & ~certain.get(field, 0)) for field, (value, mask) in wants.items())
    return {field: (value & mask, mask) for field, value, mask in open_bits if mask}


def _certain(field: int, known: KnownFields) -> int:
    """Bits of a field that have one value, whichever of its parts holds."""
    parts = known[field]
    return reduce(and_, (alternative.mask for alternative in parts)) & ~reduce(
        or_, (alternative.value ^ parts[0].value for alternative in parts)
    )


def _conditions(value: FlowValue) -> Iterator[tuple[int, int, int]]:
    """(clause, number of clauses, id) of each conjunction among a flow's actions."""
    offset = value.find(_CONJUNCTION)
    while offset >= 0:
        yield unpack_from(">BBI", value, offset + len(_CONJUNCTION))
        offset = value.find(_CONJUNCTION, offset + 1)
