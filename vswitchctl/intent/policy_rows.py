"""Rows of a topology of which only groups and ACLs are edited: no other row is made or compared. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from vswitchctl.intent.rows import Key, Part, entity_part, place_children, place_rules
from vswitchctl.intent.tables import ACL, TOPOLOGY, Held
from vswitchctl.model.rule_places import Places
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.topology.sharing import POLICY_SECTIONS

POLICY = tuple(held for held in TOPOLOGY.holds if held.column in POLICY_SECTIONS)


def of_policy(entities: Collection[str]) -> bool:
    """Whether all of them are groups, ACLs or their rules."""
    return all(entity.partition("/")[0] in POLICY_SECTIONS for entity in entities)


def with_policy(
    part: Part,
    before: Stored,
    topology: Topology,
    sources: Mapping[str, str],
    moved: Collection[str],
    places: Places,
) -> Part:
    """The rows of `before` with the groups and ACLs of the topology; unaffected rows are the same objects.

    moved: entities with other sources than before.
    """
    holders = {"/".join(entity.split("/")[:2]) for entity in moved}
    columns = {
        held.column: _column(held, part, before, topology, sources, holders, places) for held in POLICY
    }
    return replace(part, parts={**part.parts, **columns})


def _column(
    held: Held,
    part: Part,
    before: Stored,
    topology: Topology,
    sources: Mapping[str, str],
    moved: Collection[str],
    places: Places,
) -> dict[Key, Part]:
    there, known = part.parts[held.column], getattr(before.topology, held.attribute)
    found: dict[Key, Part] = {}
    for name, value in getattr(topology, held.attribute).items():
        key = name, 0
        same_places = places.get(name) == before.places.get(name)
        if known.get(name) is value and f"{held.column}/{name}" not in moved and same_places:
            found[key] = there[key]
            continue
        found[key] = entity_part(held.table, name, value, sources)
        if held.table is ACL:
            place_rules(found[key], places.get(name, ()))
    return place_children(found, there)


def new_parts(rows: Part, stored: Part) -> list[Part]:
    """Entities that are not the stored rows themselves."""
    return [
        child
        for held in POLICY
        for key, child in rows.parts[held.column].items()
        if stored.parts[held.column].get(key) is not child
    ]
