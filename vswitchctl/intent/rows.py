"""Convert a topology to rows of the intent database. `row_decoding.py` converts the rows back.

A topology is a tree of `Part`s, one for each row.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import chain
from typing import Any, NamedTuple, TypeVar
from uuid import UUID

from vswitchctl.intent.allocation import claims
from vswitchctl.intent.extra_keys import encode_extra_keys
from vswitchctl.intent.port_group_dhcp import pack_group_settings
from vswitchctl.intent.tables import (
    ACL,
    ACL_RULE,
    CLAIM,
    CLAIMS,
    EXTRA_KEYS,
    INTERFACE,
    NAMESPACE,
    NETWORK,
    ROUTER,
    TOPOLOGY,
    TUN,
    UPLINK,
    VM,
    Held,
    Table,
    Value,
)
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import NO_PLACES, Places
from vswitchctl.model.topology import Topology

T = TypeVar("T")

Key = tuple[str, int]
"""Key of a part in its column: its identity, and its number among parts of the same identity."""

NETWORKS = next(held.column for held in TOPOLOGY.holds if held.table is NETWORK)
UPLINKS = next(held.column for held in TOPOLOGY.holds if held.table is UPLINK)
ENDPOINT_NODES = tuple(held.column for held in TOPOLOGY.holds if held.table in (NAMESPACE, TUN, VM))
ACLS = next(held.column for held in TOPOLOGY.holds if held.table is ACL)
ROUTERS = next(held.column for held in TOPOLOGY.holds if held.table is ROUTER)
RULES = next(held.column for held in ACL.holds if held.table is ACL_RULE)
INTERFACES = next(held.column for held in NAMESPACE.holds if held.table is INTERFACE)

_NOTHING: Mapping[type, Value] = {dict: {}, list: []}
"""Empty values, which all parts share: most columns of most rows are. No value is ever changed in place."""

POSITION_STRIDE = 1 << 20
"""The gap between siblings: room for 20 insertions at the same place before all are renumbered."""


@dataclass(slots=True)
class Part:
    """One row and everything it holds. parts: column -> key -> part.

    row: its UUID, once it is stored. decoded: the model's object, once it was made. made_of: the one that the
    rows were made of. values: of a topology, what `decoded` was made of. former: for a row that was read
    again, the earlier object and values. kept: cached results made from `parts`.

    Two parts are equal where the rows hold the same, at the same places, with the same sources.
    """

    table: Table
    columns: dict[str, Value]
    parts: dict[str, dict[Key, Part]] = field(default_factory=dict)
    row: UUID | None = field(default=None, compare=False)
    decoded: Any = field(default=None, compare=False)
    made_of: Any = field(default=None, compare=False)
    values: dict[str, Any] | None = field(default=None, compare=False)
    former: tuple[Any, dict[str, Any]] | None = field(default=None, compare=False)
    kept: dict[str, Latest[Any]] | None = field(default=None, compare=False)

    def work_out(self, name: str, function: Callable[..., T], *inputs: Any) -> T:
        """`function(*inputs)`; of a topology or an ACL memoized by the identity of the last inputs.

        Other entities are many, and hold a few rows each: their results would take more memory than they do.
        """
        if self.table is not TOPOLOGY and self.table is not ACL:
            return function(*inputs)
        if self.kept is None:
            self.kept = {}
        if name not in self.kept:
            self.kept[name] = Latest(function)
        result: T = self.kept[name](*inputs)
        return result

    def renewed(self, columns: dict[str, Value], parts: dict[str, dict[Key, Part]]) -> Part:
        """The same row, read again, with the cached results of what did not change."""
        known = self.table is TOPOLOGY and self.decoded is not None
        former = (self.decoded, self.values or {}) if known else self.former
        if columns.get(EXTRA_KEYS) != self.columns.get(EXTRA_KEYS):
            former = None  # The earlier object may have a key that was removed.
        # Where only its source line changed, the object is the same; so is every flow that is made of it.
        same = not parts and all(columns[name] == self.columns[name] for name in self.table.modelled)
        decoded = self.decoded if same else None
        return Part(self.table, columns, parts, self.row, decoded, former=former, kept=self.kept)

    def keep(self) -> None:
        """Take what these rows were made of for what they hold, once they are stored as they are.

        A topology itself is made anew of the same parts, so nothing that depends on them is compiled again.
        """
        if self.table is TOPOLOGY:
            names = (*self.table.columns, *held_attributes(self.table))
            self.former = self.made_of, {name: getattr(self.made_of, name) for name in names}
        for held in self.parts.values():
            for part in held.values():
                part.decoded = part.made_of
                part.keep()

    def walk(self) -> Iterator[Part]:
        """This part and all below it."""
        yield self
        for held in self.parts.values():
            for part in held.values():
                yield from part.walk()


def keyed(table: Table, parts: Iterable[Part]) -> dict[Key, Part]:
    """Parts of one column by their keys. Equal siblings (parallel links) are told apart by their order."""
    seen: dict[str, int] = {}
    result: dict[Key, Part] = {}
    for part in parts:
        identity = part.columns[table.identity] if table.identity else ""
        number = seen[identity] = seen.get(identity, -1) + 1
        result[identity, number] = part
    return result


def to_part(
    topology: Topology,
    sources: Mapping[str, str],
    tags: Mapping[str, int],
    home: str,
    stored: Part | None,
    zones: Mapping[str, int] | None = None,
    meters: Mapping[str, int] | None = None,
    vnis: Mapping[str, int] | None = None,
    places: Places = NO_PLACES,
) -> Part:
    """The rows of `topology`, without generation and revision, which only the writer knows.

    home: the host of nodes that name none. stored: the present rows, so that siblings keep their positions
    where they can.
    """
    root = _encode(TOPOLOGY, _Item("", 0, topology), "", sources)
    for part in root.parts[NETWORKS].values():
        part.columns["tag"] = tags[part.columns["name"]]
        part.columns["tunnel_key"] = (vnis or {}).get(part.columns["name"], 0)
    root.columns["home"] = home
    root.columns["on"] = sorted(topology.hosts) or ([home] if home else [])
    zones = zones or {}
    for end, part in interfaces_of(root):
        part.columns["zone"] = zones.get(end, 0)
    for router in root.parts[ROUTERS].values():
        router.columns["zone"] = zones.get(f"{ROUTERS}/{router.columns['name']}", 0)
    for end, part in limited_of(root):
        part.columns["meter"] = (meters or {}).get(end, -1) + 1
    for acl in root.parts[ACLS].values():
        place_rules(acl, places.get(acl.columns["name"], ()))
    leaf = _NOTHING[dict]
    root.parts[CLAIMS] = keyed(
        CLAIM,
        (
            Part(CLAIM, {"host": host, "device": what, "topology": topology.name, "entity": entity}, leaf)
            for host, what, entity in sorted(
                (host or home, what, entity) for host, what, entity in claims(topology, zones, vnis)
            )
        ),
    )
    _place(root, stored)
    return root


def with_child(root: Part, column: str, child: Part) -> Part:
    """The rows of a topology with one entity added or replaced; all others are the same objects."""
    siblings = root.parts[column]
    key = child.columns["name"], 0
    there = siblings.get(key)
    last = max((part.columns["position"] for part in siblings.values()), default=0)
    _place(child, there)
    child.columns["position"] = there.columns["position"] if there is not None else last + POSITION_STRIDE
    return replace(root, parts={**root.parts, column: {**siblings, key: child}})


def without_child(root: Part, column: str, name: str) -> Part:
    """The rows of a topology without one entity."""
    siblings = {key: part for key, part in root.parts[column].items() if key[0] != name}
    return replace(root, parts={**root.parts, column: siblings})


def entity_part(table: Table, name: str, value: Any, sources: Mapping[str, str]) -> Part:
    """The rows of one entity, before it has a position among its siblings."""
    return _encode(table, _Item(name, 0, value), "", sources)


def place_rules(acl: Part, places: Sequence[int]) -> None:
    """Store the sequence number of each rule of an ACL; 0 where there is none."""
    for index, rule in enumerate(acl.parts[RULES].values()):
        rule.columns["place"] = places[index] if places else 0


def interfaces_of(root: Part) -> Iterator[tuple[str, Part]]:
    """('node:interface', its row) of every interface."""
    return _interfaces(*_endpoint_nodes(root))


def _endpoint_nodes(root: Part) -> list[Mapping[Key, Part]]:
    return [root.parts[column] for column in ENDPOINT_NODES]


def _interfaces(*nodes: Mapping[Key, Part]) -> Iterator[tuple[str, Part]]:
    for held in nodes:
        for node in held.values():
            for part in node.parts[INTERFACES].values():
                yield f"{node.columns['name']}:{part.columns['name']}", part


def zones_of(root: Part) -> dict[str, int]:
    """Endpoint, or 'routers/NAME' -> conntrack zone, where one is stored."""
    return root.work_out("zones", _zones, root.parts[ROUTERS], *_endpoint_nodes(root))


def _zones(routers: Mapping[Key, Part], *nodes: Mapping[Key, Part]) -> dict[str, int]:
    translating = ((f"{ROUTERS}/{part.columns['name']}", part) for part in routers.values())
    found = chain(_interfaces(*nodes), translating)
    return {end: part.columns["zone"] for end, part in found if part.columns["zone"]}


def limited_of(root: Part) -> Iterator[tuple[str, Part]]:
    """('node:interface' or the uplink's name, its row) of all that may have limits."""
    return _limited(root.parts[UPLINKS], *_endpoint_nodes(root))


def _limited(uplinks: Mapping[Key, Part], *nodes: Mapping[Key, Part]) -> Iterator[tuple[str, Part]]:
    yield from _interfaces(*nodes)
    for part in uplinks.values():
        yield part.columns["name"], part


def meters_of(root: Part) -> dict[str, int]:
    """Endpoint or uplink -> meter number, as stored. The column has it plus one, for 0 is none."""
    return root.work_out("meters", _meters, root.parts[UPLINKS], *_endpoint_nodes(root))


def _meters(uplinks: Mapping[Key, Part], *nodes: Mapping[Key, Part]) -> dict[str, int]:
    limited = _limited(uplinks, *nodes)
    return {end: part.columns["meter"] - 1 for end, part in limited if part.columns["meter"]}


class _Item(NamedTuple):
    """An entity of the model. rank: its index among its siblings."""

    name: str
    rank: int
    value: Any


def _encode(table: Table, item: _Item, parent: str, sources: Mapping[str, str]) -> Part:
    """The rows of one entity, at the position that it has where none of its siblings is stored."""
    name, rank, value = item
    columns: dict[str, Value] = {}
    for attribute, column, encode in _encoders(table):
        encoded = encode(value if table.bare else getattr(value, attribute))
        columns[column] = encoded or _NOTHING.get(type(encoded), encoded)
    if table.model is not None:
        columns[EXTRA_KEYS] = encode_extra_keys(table, value)
    if table is NETWORK:
        pack_group_settings(value, columns)
    if "name" in table.stored:
        columns["name"] = name
    if "position" in table.stored:
        columns["position"] = POSITION_STRIDE * (rank + 1)
    if "source" in table.stored:
        entity = table.entity.format(name=name, parent=parent, number=rank + 1) if sources else ""
        columns["source"] = sources.get(entity, "")
    parts: dict[str, dict[Key, Part]] = {}
    for held in table.holds:
        below = value if table.bare else getattr(value, held.attribute)
        items = _items(held, below) if below or held.form == "single" else ()
        encoded = [_encode(held.table, one, name, sources) for one in items]
        parts[held.column] = keyed(held.table, encoded) if encoded else _NOTHING[dict]
    return Part(table, columns, parts or _NOTHING[dict], made_of=value)


@cache
def _encoders(table: Table) -> tuple[tuple[str, str, Callable[[Any], Value]], ...]:
    """(attribute of the model, its column, how that is encoded)."""
    return tuple((name, table.column(name), codec.encode) for name, codec in table.columns.items())


def _items(held: Held, value: Any) -> list[_Item]:
    """The items of an attribute that belong into this column."""
    if held.form == "single":
        pairs: Iterable[tuple[str, Any]] = () if value is None else (("", value),)
    elif held.form == "named":
        pairs = value.items()
    else:
        named_by = held.table.named_by
        pairs = ((named_by(item) if named_by is not None else "", item) for item in value)
    found: Iterable[tuple[int, tuple[str, Any]]] = enumerate(pairs)
    for attribute, implied in held.table.constant.items():
        found = [one for one in found if getattr(one[1][1], attribute) == implied]
    return [_Item(name, rank, item) for rank, (name, item) in found]


@cache
def held_attributes(table: Table) -> Mapping[str, Sequence[Held]]:
    """The model's attribute -> the columns that hold it. Several may share one (`nodes`), and its order."""
    result: dict[str, list[Held]] = {}
    for held in table.holds:
        result.setdefault(held.attribute, []).append(held)
    return result


def _place(part: Part, stored: Part | None) -> None:
    """Let rows keep their stored positions where they can, so that they are not written again."""
    if stored is None:
        return
    for columns in held_attributes(part.table).values():
        here = {
            (held.column, key): child for held in columns for key, child in part.parts[held.column].items()
        }
        there = {
            (held.column, key): child
            for held in columns
            for key, child in stored.parts.get(held.column, {}).items()
        }
        for where, child in here.items():
            _place(child, there.get(where))
        if columns[0].form == "single":
            continue
        order = sorted(here, key=lambda where: here[where].columns["position"])
        placed = positions(order, {where: child.columns["position"] for where, child in there.items()})
        for where, position in zip(order, placed, strict=True):
            here[where].columns["position"] = position


def place_children(children: Mapping[Key, Part], stored: Mapping[Key, Part]) -> dict[Key, Part]:
    """One column's children, each at its position; stored rows that keep theirs are the same objects."""
    known = {key: child.columns["position"] for key, child in stored.items()}
    placed = {}
    for (key, child), position in zip(children.items(), positions(list(children), known), strict=True):
        there = stored.get(key)
        if child is not there:
            _place(child, there)
            child.columns["position"] = position
        elif position != known[key]:
            placed[key] = replace(child, columns={**child.columns, "position": position})
            continue
        placed[key] = child
    return placed


def positions(order: Sequence[Hashable], stored: Mapping[Any, int]) -> list[int]:
    """Ascending positions for siblings in this order; those stored keep theirs, if order and gaps allow."""
    fixed = [stored.get(key) for key in order]
    highest = max((position for position in fixed if position is not None), default=0)
    placed: list[int] = []
    missing = 0
    for position in (*fixed, highest + POSITION_STRIDE * (len(order) + 1)):
        if position is None:
            missing += 1
            continue
        low = placed[-1] if placed else 0
        step = min((position - low) // (missing + 1), POSITION_STRIDE)
        if step <= 0:
            return [POSITION_STRIDE * (rank + 1) for rank in range(len(order))]
        placed += [low + step * (number + 1) for number in range(missing)]
        placed.append(position)
        missing = 0
    return placed[:-1]
