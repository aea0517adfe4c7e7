"""Rows of a single node with interfaces, and of its links, in those of its topology. Pure.

All other rows are the same objects, so nothing else is compared or written.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.errors import Conflict
from vswitchctl.intent.allocation import ZONES, Claimed, claims
from vswitchctl.intent.commands import check_texts
from vswitchctl.intent.device_claims import Claims, check_claims
from vswitchctl.intent.rows import (
    ENDPOINT_NODES,
    INTERFACES,
    POSITION_STRIDE,
    Part,
    entity_part,
    meters_of,
    with_child,
    without_child,
    zones_of,
)
from vswitchctl.intent.tables import CLAIM, CLAIMS, LINK, TOPOLOGY
from vswitchctl.model.document.node_change import NodeChange, links_at
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology, link_name
from vswitchctl.topology.single_node import part_with

LINKS = next(held.column for held in TOPOLOGY.holds if held.table is LINK)
COLUMNS = {held.table.constant["kind"]: held for held in TOPOLOGY.holds if held.column in ENDPOINT_NODES}
"""Kind of a node with interfaces -> where a topology holds it."""
NODES = tuple(held.column for held in TOPOLOGY.holds if held.attribute == "nodes")


class Numbers(NamedTuple):
    """Conntrack zones and meter numbers of the node's interfaces."""

    zones: Mapping[str, int]
    meters: Mapping[str, int]


def allocate_numbers(change: NodeChange, topology: Topology, part: Part, others: Claims) -> Numbers:
    """Allocate what interfaces need and lack. topology: with the change. others: of other topologies.

    Raises Conflict where all are taken.
    """
    ends = [f"{change.name}:{name}" for name in (change.node.interfaces if change.node else ())]
    small = part_with(topology, {change.name})
    zones, meters = zones_of(part), meters_of(part)
    zoned = [end for end in ends if change.node and change.node.interfaces[end.partition(":")[2]].acls]
    used_zones = {*zones.values(), *(zone for _, zone in others.zones(part.columns["home"]))}
    limited = set(small.limited())
    return Numbers(
        _numbers(zoned, zones, used_zones, ZONES, "conntrack zone"),
        _numbers([end for end in ends if end in limited], meters, meters.values(), NUMBERS, "meter"),
    )


def _numbers(
    ends: Iterable[str], kept: Mapping[str, int], used: Collection[int], free: Iterable[int], what: str
) -> dict[str, int]:
    taken, found = set(used), dict[str, int]()
    left = (number for number in free if number not in taken)
    for end in ends:
        number = kept[end] if end in kept else next(left, None)
        if number is None:
            raise Conflict(
                f"no free {what} is left for interface '{end}'", "remove interfaces that are not used"
            )
        found[end] = number
    return found


def with_node(part: Part, change: NodeChange, before: Stored, after: Topology, numbers: Numbers) -> Part:
    """The rows of a topology with a node replaced, added or removed."""
    present, wanted = before.topology.nodes.get(change.name), change.node
    if present is not None and (wanted is None or wanted.kind != present.kind):
        part = without_child(part, COLUMNS[present.kind].column, change.name)
    if wanted is not None:
        held = COLUMNS[wanted.kind]
        child = entity_part(held.table, change.name, wanted, change.sources)
        for interface in child.parts[INTERFACES].values():
            end = f"{change.name}:{interface.columns['name']}"
            interface.columns["zone"] = numbers.zones.get(end, 0)
            interface.columns["meter"] = numbers.meters.get(end, -1) + 1
        check_texts(child)
        last = max(one.columns["position"] for column in NODES for one in part.parts[column].values())
        part = with_child(part, held.column, child)
        if present is None:
            child.columns["position"] = last + POSITION_STRIDE  # behind the nodes of all kinds
    links = {link_name(link): link for link in links_at(after, change.name)}
    for link in links_at(before.topology, change.name):
        if link_name(link) not in links:
            part = without_child(part, LINKS, link_name(link))
    for name, link in links.items():
        child = entity_part(LINK, name, link, change.sources)
        check_texts(child)
        part = with_child(part, LINKS, child)
    return _with_claims(part, change, before, after, numbers.zones)


def _with_claims(
    part: Part, change: NodeChange, before: Stored, after: Topology, zones: Mapping[str, int]
) -> Part:
    """The rows with the node's claims in place of its former ones. Raises Conflict where one is taken."""
    home, rows = part.columns["home"], part.parts[CLAIMS]
    former = {(one.host or home, one.what) for one in _claims(before.topology, change.name, before.zones)}
    wanted = {(one.host or home, one.what): one for one in _claims(after, change.name, zones)}
    changed = dict(rows)
    for host, what in former - wanted.keys():
        changed.pop(next(key for key in _same(rows, what) if rows[key].columns["host"] == host), None)
    for (host, what), one in wanted.items():
        if (host, what) not in former:
            same = [rows[key] for key in _same(rows, what)]
            taken = next((row.columns["entity"] for row in same if row.columns["host"] == host), None)
            if taken is not None:
                raise Conflict(
                    f"{one.entity} needs the resource '{what}', but {taken} already uses that resource",
                    "declare each NIC only once",
                )
            columns = {"host": host, "device": what, "topology": after.name, "entity": one.entity}
            changed[what, next(n for n in range(len(rows) + 1) if (what, n) not in changed)] = Part(
                CLAIM, columns
            )
    return replace(part, parts={**part.parts, CLAIMS: changed})


def _same(rows: Collection[tuple[str, int]], what: str) -> Iterable[tuple[str, int]]:
    """The keys of all claims of a thing, each on another host."""
    number = 0
    while (what, number) in rows:
        yield what, number
        number += 1


def _claims(topology: Topology, name: str, zones: Mapping[str, int]) -> list[Claimed]:
    """What a node claims."""
    own = (f"nodes/{name}", f"interfaces/{name}:")
    found = claims(part_with(topology, {name}), zones) if name in topology.nodes else ()
    return [one for one in found if one.entity == own[0] or one.entity.startswith(own[1])]


def check_node_claims(topology: Topology, name: str, home: str, others: Claims) -> None:
    """Raises Conflict where another topology has a device of the node."""
    check_claims(part_with(topology, {name}), home, others)
