"""Build the database rows of a changed topology, and allocate its VLAN tags, zones and meters.

`edit_rows` is the fast path for small changes, such as an edit to one VM. `rebuild_rows` handles all other
changes.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import count, takewhile

from vswitchctl.errors import Conflict, InvalidTopology
from vswitchctl.intent.allocation import (
    ZONES,
    ResourceClaim,
    allocate_meters,
    allocate_rules,
    allocate_tags,
    allocate_vnis,
    allocate_zones,
    claims,
)
from vswitchctl.intent.device_claims import Claims, check_claims
from vswitchctl.intent.row_decoding import refuse_unknown_keys
from vswitchctl.intent.rows import (
    INTERFACES,
    NETWORKS,
    NODE_COLUMNS,
    POSITION_STRIDE,
    Key,
    Part,
    entity_part,
    meters_of,
    place_children,
    set_rule_numbers,
    to_part,
    with_child,
    without_child,
    zones_of,
)
from vswitchctl.intent.shared_rows import to_shared_part
from vswitchctl.intent.tables import ACL, CLAIM, CLAIMS, TOPOLOGY, ChildColumn, Value
from vswitchctl.model.document.node_change import is_of, links_at
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import EndpointNode, Link, Topology, link_name
from vswitchctl.topology.change_set import (
    ChangeSet,
    node_change_set,
)
from vswitchctl.topology.object_reuse import POLICY_SECTIONS
from vswitchctl.topology.single_node import reduce_to_endpoints

COLUMNS = {held.column: held for held in TOPOLOGY.holds}


def rebuild_rows(
    old_rows: Part | None,
    before: Stored | None,
    topology: Topology,
    sources: Mapping[str, str],
    host: str,
    others: Claims,
    *,
    reuse: bool = False,
) -> tuple[Part, Stored]:
    """Build all database rows of a topology, and allocate its VLAN tags, zones, VNIs and meters.

    Return the rows and the `Stored` topology, whose version number the caller must set. Raise Conflict or
    InvalidTopology if the topology cannot be stored.

    Pass `reuse=True` if all columns of `old_rows` are filled in. Unchanged nodes and links are then not
    encoded again.
    """
    home = (old_rows.columns["home"] if old_rows is not None else "") or host
    check_claims(topology, home, others)
    tags = allocate_tags(topology, _network_numbers(old_rows, "tag"))
    zones = allocate_zones(topology, zones_of(old_rows) if old_rows is not None else {}, others.zones(home))
    meters = allocate_meters(topology, meters_of(old_rows) if old_rows is not None else {})
    vnis = allocate_vnis(topology, _network_numbers(old_rows, "tunnel_key"), others.vnis())
    places = allocate_rules(topology, before)
    if old_rows is not None:
        refuse_unknown_keys(old_rows)
    after = Stored(topology, 0, tags, sources, zones, meters, vnis, home, places=places)
    if reuse and old_rows is not None:
        rows = to_shared_part(after, old_rows)
    else:
        rows = to_part(topology, sources, tags, home, old_rows, zones, meters, vnis, places)
    check_storable_strings(rows)
    return rows, after


def _network_numbers(rows: Part | None, column: str) -> dict[str, int]:
    """Return the VLAN tags or VNIs that `column` stores, by network name. Zero values are omitted."""
    networks = rows.parts[NETWORKS].values() if rows is not None else ()
    return {row.columns["name"]: row.columns[column] for row in networks if row.columns[column]}


def can_edit_rows(change: ChangeSet, before: Topology) -> bool:
    """Return whether a change is small enough to be stored without rebuilding all database rows.

    A small change affects only ACLs and groups, or only one namespace or VM and its links.
    """
    if change.is_policy_only:
        return True
    nodes, links = change.entities.get("nodes", {}), change.entities.get("links", {})
    if len(nodes) != 1 or change.order or change.settings or not change.sections <= {"nodes", "links"}:
        return False
    ((name, node),) = nodes.items()
    if not all(
        version is None or isinstance(version, EndpointNode) for version in (node, before.nodes.get(name))
    ):
        return False
    own_links = tuple(link for link in change.written("links") if is_of(link, name))
    own = node_change_set(before, name, node, own_links)
    return links.keys() <= own.entities["links"].keys() and change.sources.keys() <= own.sources.keys()


def edit_rows(
    old_rows: Part,
    before: Stored,
    change: ChangeSet,
    topology: Topology,
    sources: Mapping[str, str],
    read_claims: Callable[[], Claims],
) -> tuple[Part, Stored]:
    """Rebuild only the database rows that a small topology change affects.

    Check `can_edit_rows` first, and pass the new versions of `topology` and `sources`. The caller must update
    the version number and source locations in the result.
    """
    rows = replace(old_rows, parts=dict(old_rows.parts))
    after = replace(before, topology=topology, places=allocate_rules(topology, before))
    for section in POLICY_SECTIONS:
        moved = {path.split("/")[1] for path in change.sources if path.startswith(f"{section}/")}
        if moved or section in change.sections:
            names = moved.union(change.entities.get(section, ()))
            rows.parts[section] = _policy_rows(old_rows, section, names, after, sources)
    for name in change.entities.get("nodes", ()):
        old, new = reduce_to_endpoints(before.topology, {name}), reduce_to_endpoints(topology, {name})
        others = read_claims()
        check_claims(new, before.home, others)
        zones, meters = _allocate_node_numbers(new, before, others)
        after = replace(after, zones={**before.zones, **zones}, meters={**before.meters, **meters})
        rows = _with_node(rows, name, old, new, sources, zones, meters)
        rows = _with_links(rows, links_at(old, name), links_at(new, name), sources)
        rows = _with_claims(rows, _node_claims(old, name, before.zones), _node_claims(new, name, zones))
    return rows, after


def _entity_rows(held: ChildColumn, name: str, entity: object, sources: Mapping[str, str]) -> Part:
    rows = entity_part(held.table, name, entity, sources)
    check_storable_strings(rows)
    return rows


def _policy_rows(
    rows: Part, section: str, changed: Collection[str], after: Stored, sources: Mapping[str, str]
) -> dict[Key, Part]:
    """Return the database rows of a topology's ACLs or groups, rebuilding only the changed rows."""
    old, new = rows.parts[section], dict[Key, Part]()
    for name, entity in getattr(after.topology, section).items():
        if name not in changed:
            new[name, 0] = old[name, 0]
            continue
        new[name, 0] = _entity_rows(COLUMNS[section], name, entity, sources)
        if COLUMNS[section].table is ACL:
            set_rule_numbers(new[name, 0], after.places.get(name, ()))
    return place_children(new, old)


def _allocate_node_numbers(
    reduced: Topology, before: Stored, others: Claims
) -> tuple[dict[str, int], dict[str, int]]:
    """Allocate conntrack zones and meter numbers for the interfaces of one namespace or VM.

    `reduced` is a copy of the topology from which all other namespaces and VMs have been removed.
    """
    endpoints, limited = reduced.endpoints(), set(reduced.limited())
    with_acls = [endpoint for endpoint, interface in endpoints.items() if interface.acls]
    with_limits = [endpoint for endpoint in endpoints if endpoint in limited]
    other_zones = [zone for _, zone in others.zones(before.home)]
    return (
        _allocate(with_acls, before.zones, other_zones, ZONES, "conntrack zone"),
        _allocate(with_limits, before.meters, (), NUMBERS, "meter"),
    )


def _allocate(
    endpoints: Iterable[str], stored: Mapping[str, int], reserved: Iterable[int], pool: range, noun: str
) -> dict[str, int]:
    """Assign a conntrack zone or meter number to each endpoint.

    An endpoint keeps its current number, or gets the lowest free number. Raises Conflict if no number is
    free.
    """
    used, numbers = {*stored.values(), *reserved}, dict[str, int]()
    free = (number for number in pool if number not in used)
    for endpoint in endpoints:
        number = stored[endpoint] if endpoint in stored else next(free, None)
        if number is None:
            raise Conflict(
                f"no free {noun} is left for interface '{endpoint}'", "remove interfaces that are not used"
            )
        numbers[endpoint] = number
    return numbers


def _with_node(
    rows: Part,
    name: str,
    old: Topology,
    new: Topology,
    sources: Mapping[str, str],
    zones: Mapping[str, int],
    meters: Mapping[str, int],
) -> Part:
    """Return the topology's database rows with one node added, replaced or removed.

    A new node is placed at the end of the topology's list of nodes.
    """
    old_node, node = old.nodes.get(name), new.nodes.get(name)
    if old_node is None:
        siblings = (row for held in NODE_COLUMNS.values() for row in rows.parts[held.column].values())
        position = max((row.columns["position"] for row in siblings), default=0) + POSITION_STRIDE
    else:
        column = NODE_COLUMNS[old_node.kind].column
        position = rows.parts[column][name, 0].columns["position"]
        if node is None or node.kind != old_node.kind:
            rows = without_child(rows, column, name)
    if node is not None:
        node_rows = _entity_rows(NODE_COLUMNS[node.kind], name, node, sources)
        for interface in node_rows.parts[INTERFACES].values():
            endpoint = f"{name}:{interface.columns['name']}"
            interface.columns["zone"] = zones.get(endpoint, 0)
            interface.columns["meter"] = meters.get(endpoint, -1) + 1
        rows = with_child(rows, NODE_COLUMNS[node.kind].column, node_rows)
        node_rows.columns["position"] = position
    return rows


def _with_links(rows: Part, old: Iterable[Link], new: Iterable[Link], sources: Mapping[str, str]) -> Part:
    """Return the topology's database rows with a node's old links replaced by its new links."""
    links = {link_name(link): link for link in new}
    for name in set(map(link_name, old)) - links.keys():
        rows = without_child(rows, "links", name)
    for name, link in links.items():
        rows = with_child(rows, "links", _entity_rows(COLUMNS["links"], name, link, sources))
    return rows


def _node_claims(topology: Topology, name: str, zones: Mapping[str, int]) -> list[ResourceClaim]:
    """Return the resources that a node reserves, such as VM NICs and conntrack zones."""
    return [
        claim
        for claim in claims(topology, zones)
        if claim.entity == f"nodes/{name}" or claim.entity.startswith(f"interfaces/{name}:")
    ]


def _with_claims(rows: Part, old: Iterable[ResourceClaim], new: Iterable[ResourceClaim]) -> Part:
    """Return the topology's database rows with updated resource reservations for one node.

    Raises Conflict if another node already uses one of the resources, such as a VM NIC.
    """
    home, stored = rows.columns["home"], rows.parts[CLAIMS]
    old_claims = {(claim.host or home, claim.what) for claim in old}
    new_claims = {(claim.host or home, claim.what): claim.entity for claim in new}
    released = {_claim_key(stored, *claim) for claim in old_claims - new_claims.keys()}
    changed = dict(stored)
    for key in filter(None, released):
        del changed[key]
    for (host, resource), entity in new_claims.items():
        if (host, resource) in old_claims:
            continue
        if taken := _claim_key(stored, host, resource):
            user = stored[taken].columns["entity"]
            raise Conflict(
                f"{entity} needs the resource '{resource}', but {user} already uses that resource",
                "declare each NIC only once",
            )
        number = next(number for number in count() if (resource, number) not in changed)
        columns = {"host": host, "device": resource, "topology": rows.columns["name"], "entity": entity}
        changed[resource, number] = Part(CLAIM, columns)
    return replace(rows, parts={**rows.parts, CLAIMS: changed})


def _claim_key(rows: Mapping[Key, Part], host: str, resource: str) -> Key | None:
    """Return the key of the database row that reserves `resource` on `host`, or None.

    A key is (resource, index), because several hosts can each have a resource of the same name.
    """
    keys = takewhile(rows.__contains__, ((resource, number) for number in count()))
    return next((key for key in keys if rows[key].columns["host"] == host), None)


def check_storable_strings(part: Part) -> None:
    """Raise InvalidTopology if a row contains a character that the database cannot store.

    The JSON parser of Open vSwitch rejects NUL, and UTF-8 cannot encode surrogates.
    """
    errors = tuple(
        (
            f"{row.table.name} '{row.columns.get('name', '')}': the field '{column}' contains the "
            f"character {character!r}, which the intent database cannot store; remove the character"
        )
        for row in _new_rows(part)
        for column, value in row.columns.items()
        if value and value.__class__ is not int
        for character in _unstorable_characters(value)
    )
    if errors:
        raise InvalidTopology(errors)


def _new_rows(part: Part) -> Iterator[Part]:
    """Yield a row and all rows nested under it, except for the rows that came from the database."""
    yield part
    for children in part.parts.values():
        for child in children.values():
            if child.row is None:
                yield from _new_rows(child)


_UNSTORABLE = re.compile("[\0\ud800-\udfff]")


def _unstorable_characters(value: Value) -> list[str]:
    if isinstance(value, str):
        return _UNSTORABLE.findall(value)
    if isinstance(value, dict):
        value = [*value, *value.values()]
    return (
        [character for text in value for character in _unstorable_characters(text)]
        if isinstance(value, list)
        else []
    )
