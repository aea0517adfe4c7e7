"""Filter, sort and paginate OpenFlow flows, and convert them to API response objects."""

import heapq
import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from vswitchctl.diagnostics.flows.field_names import fields_named
from vswitchctl.diagnostics.flows.names import HostNames, Scope
from vswitchctl.diagnostics.flows.packet_hits import find_hit_flows
from vswitchctl.diagnostics.flows.would_match import (
    ALL_BITS,
    KnownFields,
    known_fields,
    oxm_fields,
    would_match,
)
from vswitchctl.drivers.openflow.foreign_actions import foreign_action_text
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE
from vswitchctl.model.entity_id import EntityId
from vswitchctl.model.flow import CountedFlow, Flow, FlowKey, FlowTable, FlowValue, cookie
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.flow_query import FlowPlace, FlowQuery
from vswitchctl.model.views.flows import FlowView
from vswitchctl.pipeline import cookies
from vswitchctl.pipeline.actions import encoded, load, output
from vswitchctl.pipeline.app import installed_tables
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.field_catalog import FIELD_ID_BITS
from vswitchctl.pipeline.fields import IN_PORT
from vswitchctl.pipeline.flow_descriptions import Names, action_words, match_words
from vswitchctl.pipeline.foreign_descriptions import foreign_action_words, foreign_match_words
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT, Bits
from vswitchctl.pipeline.tables import OUTSIDE_FROM, OUTSIDE_TO
from vswitchctl.topology.similar_names import suggest_name

Drift = Literal["", "missing", "differs", "stale"]

# These are the parts of a flow's key.
_TABLE = 0
_PRIORITY = slice(1, 3)
_MATCH = slice(3, None)

# A flow's value begins with its cookie, which identifies the flow's owner and rule.
_COOKIE = slice(0, 8)
_COOKIE_OWNER = slice(0, 6)
_COOKIE_RULE = slice(6, 8)

_OUTPUT_UP_TO_PORT = 8
"""An output action has its type, its length and its port in this many bytes."""

FlowTest = Callable[[FlowKey, bytes], bool]
"""A `FlowTest` is a filter function that returns true if an encoded flow matches the query."""

MAX_CACHED_TEXTS = 4096
"""The maximum number of entries in the cache of readable descriptions of flow actions."""

_FULL_COOKIE_MASK = (1 << 64) - 1
_OWNER_MASK = cookies.without_rule(_FULL_COOKIE_MASK)

_LEARNED_PORT = re.compile(r"load:(\w+)->reg1\[")
"""This pattern finds the port number in the actions of a learned flow, which load it into reg1."""

DEFAULT_RATE_WINDOW = 1.0
"""Rates are measured over this many seconds if the query does not specify a window."""


class FoundFlow(NamedTuple):
    """A flow in the result of a query.

    The optional field `drift` says how the flow differs from the desired state.
    """

    bridge: str
    flow: CountedFlow
    drift: Drift = ""


EarlierCounters = Mapping[tuple[str, FlowKey], CountedFlow]
"""The previous counters of the flows, by bridge and flow key. Traffic rates are calculated from them."""


class Selection:
    """The filters of a flow query, ordered so that the cheapest filter runs first.

    The constructor raises NotFound or UserError if the query is invalid.
    """

    def __init__(self, query: FlowQuery, names: HostNames) -> None:
        self._query = query
        self._names = names
        if query.rule is not None and query.acl is None and query.entity is None:
            raise UserError(
                "you specified a rule number, but no ACL name",
                "specify the ACL, for example with --acl web (acl=web in the API)",
            )
        self._tables = None if query.table is None else _parse_table_ids(query.table)
        self._cookie = None if query.cookie is None else _parse_cookie(query.cookie)
        self._match_fields: KnownFields = known_fields(query.match)
        self._packet_fields: KnownFields = (
            {} if query.packet is None else known_fields([query.packet], whole=True)
        )
        self._field_tests = [_build_field_test(name) for name in query.has]
        name_lookups = (
            (query.tenant, names.tenant),
            (query.network, names.network),
            (query.port, names.port),
            (query.acl, names.acl),
            (query.entity, self._entity_scope),
        )
        self._scopes = [find(text) for text, find in name_lookups if text is not None]

    @property
    def bridges(self) -> tuple[str, ...]:
        """Return the bridges that may have flows that match the query."""
        names = self._names
        query = self._query
        # These two lookups only raise an error if a name is unknown.
        if query.topology is not None:
            names.topology(query.topology)
        if query.bridge is not None:
            names.bridge(query.bridge)
        return tuple(
            name
            for name, spec in sorted(names.bridges.items())
            if query.bridge in (None, name) and query.topology in (None, spec.owner.topology)
        )

    def on(self, bridge: str, flows: Iterable[tuple[FlowKey, FlowValue]] | None = None) -> FlowTest:
        """Return a function that checks whether a flow of this bridge matches the query.

        To exclude shadowed flows from a query for a packet, pass all flows of the bridge in `flows`.
        """
        tests: list[FlowTest] = []
        topology = self._names.bridge(bridge).owner.topology
        if self._tables is not None:
            tests.append(_build_table_test(self._tables))
        if self._cookie is not None:
            tests.append(_build_cookie_test(*self._cookie))
        if self._query.rule is not None:
            tests.append(_build_rule_test(self._query.rule, self._names.intent[topology]))
        if self._names.bridge(bridge).controller:
            tests += [_build_port_test(scope.ports.get(bridge, frozenset())) for scope in self._scopes]
        else:
            tests += [_build_scope_test(scope, bridge, topology) for scope in self._scopes]
        tests += [_build_match_test(fields) for fields in (self._match_fields, self._packet_fields) if fields]
        tests += self._field_tests
        if self._packet_fields and flows is not None:
            tests.append(self._build_hit_test(flows))
        return _combine_tests(tests)

    def _build_hit_test(self, flows: Iterable[tuple[FlowKey, FlowValue]]) -> FlowTest:
        """Return a filter for the flows that the packet may hit, because no other flow shadows them."""
        tables = self._tables
        selected_flows = ((key, value) for key, value in flows if tables is None or key[_TABLE] in tables)
        hit_keys = find_hit_flows(selected_flows, self._packet_fields)
        return lambda key, value: key in hit_keys

    def owners(self, bridge: str) -> frozenset[bytes] | None:
        """Return the 6-byte cookie prefixes that a matching flow can have, or None for any prefix.

        Callers use the prefixes as a fast first filter.
        """
        # A scope with networks or ports also accepts flows of other owners, so it cannot limit the prefix.
        scopes = (scope for scope in self._scopes if not scope.tags and not scope.ports.get(bridge))
        prefix_sets = [_cookie_prefixes(scope) for scope in scopes]
        if self._cookie is not None:
            expected, mask = self._cookie
            if (mask & _OWNER_MASK) == _OWNER_MASK:
                prefix_sets.append(frozenset({expected.to_bytes(8, "big")[_COOKIE_OWNER]}))
        return frozenset.intersection(*prefix_sets) if prefix_sets else None

    def _entity_scope(self, text: str) -> Scope:
        """Return a filter for the flows of a topology object such as 'two-tenants/networks/red-web'.

        If the topology name is omitted, as in 'networks/red-web', all topologies are searched.
        """
        intent = self._names.intent
        topology, _, entity = text.partition("/")
        if topology in intent:
            return Scope(frozenset({Owner(topology, EntityId(entity))}))
        return Scope(frozenset(Owner(name, EntityId(text)) for name in intent))


def _parse_table_ids(text: str) -> frozenset[int]:
    """Convert a comma-separated list of table names or table numbers to table IDs."""
    ids = {table.name: table.id for table in installed_tables().values()}
    table_ids = set()
    for word in text.split(","):
        if word.isdigit() and int(word) < 255:
            table_ids.add(int(word))
        elif word in ids:
            table_ids.add(ids[word])
        else:
            raise NotFound(
                f"OpenFlow table '{word}' does not exist",
                suggest_name(word, list(ids), "use one of these tables:") or ", ".join(ids),
            )
    return frozenset(table_ids)


def _parse_cookie(text: str) -> tuple[int, int]:
    value, slash, mask = text.partition("/")
    try:
        mask_bits = int(mask, 0) if slash else _FULL_COOKIE_MASK
        return int(value, 0) & mask_bits, mask_bits
    except ValueError:
        raise UserError(
            f"'{text}' is not a valid flow cookie",
            "write the cookie as a number such as 0x76bf0859ed9b0000, or as COOKIE/MASK",
        ) from None


def _combine_tests(tests: Sequence[FlowTest]) -> FlowTest:
    """Combine several tests into one test that passes only if all of them pass.

    The function avoids `all()`, because creating a generator for each flow would dominate the run time.
    """
    if not tests:
        return lambda key, value: True
    first = tests[0]
    if len(tests) == 1:
        return first
    rest = _combine_tests(tests[1:])
    return lambda key, value: first(key, value) and rest(key, value)


def _build_rule_test(number: int, stored: Stored) -> FlowTest:
    """Return a filter that accepts only the flows of one numbered rule, such as rule 3 of an ACL.

    The cookie of an ACL rule holds a sequence number that can differ from the rule's number, so such cookies
    are looked up. Any other cookie holds the rule's number, plus an offset for the kind of rule.
    """
    acl_prefixes = set[bytes]()
    acl_rule_cookies = set[bytes]()
    for acl_rule in cookies.rules_of(stored.topology, stored.places):
        rule_cookie = acl_rule.cookie.to_bytes(8, "big")
        acl_prefixes.add(rule_cookie[_COOKIE_OWNER])
        if acl_rule.number == number:
            acl_rule_cookies.add(rule_cookie)
    # On a router, a rule number can refer to a route, a floating IP or a port forward.
    router_rule_ids = {number, FLOATING_RULE + number, FORWARD_RULE + number}
    encoded_rule_ids = {
        rule_id.to_bytes(cookies.RULE_BITS // 8, "big")
        for rule_id in router_rule_ids
        if 0 <= rule_id < 2**cookies.RULE_BITS
    }

    def test(key: FlowKey, value: bytes) -> bool:
        if value[_COOKIE_OWNER] in acl_prefixes:
            return value[_COOKIE] in acl_rule_cookies
        return value[_COOKIE_RULE] in encoded_rule_ids

    return test


def _build_table_test(tables: frozenset[int]) -> FlowTest:
    return lambda key, value: key[_TABLE] in tables


def _build_cookie_test(expected: int, mask: int) -> FlowTest:
    return lambda key, value: ((cookie(value) ^ expected) & mask) == 0


def _build_match_test(known: KnownFields) -> FlowTest:
    return lambda key, value: would_match(key[_MATCH], known)


def _build_field_test(name: str) -> FlowTest:
    wanted = {field.header & FIELD_ID_BITS for field in fields_named(name)}
    return lambda key, value: any(header in wanted for header, _, _ in oxm_fields(key[_MATCH]))


def _build_scope_test(scope: Scope, bridge: str, topology: str) -> FlowTest:
    """Return a filter for the flows of the topology objects, networks and ports in `scope`.

    A flow passes the filter in any of these cases:
    - The flow was generated for one of the objects.
    - The flow matches on one of the networks or ports.
    - The flow writes the ID of one of the networks or ports to a register.
    """
    owner_prefixes = _cookie_prefixes(scope)
    tags = [tag for tag_topology, tag in scope.tags if tag_topology == topology]
    ports = scope.ports.get(bridge, frozenset())
    if not tags and not ports:
        return lambda key, value: value[_COOKIE_OWNER] in owner_prefixes
    loads = [_encode_load(NETWORK, tag) for tag in tags] + [_encode_load(OUT_PORT, port) for port in ports]
    # For each match field, these are the bits that hold the ID, and the IDs in the scope.
    ids_by_field = {
        NETWORK.field.header & FIELD_ID_BITS: (NETWORK.mask, frozenset(tags)),
        OUT_PORT.field.header & FIELD_ID_BITS: (OUT_PORT.mask, ports),
        IN_PORT.header & FIELD_ID_BITS: (ALL_BITS, ports),
    }

    def test(key: FlowKey, value: bytes) -> bool:
        if value[_COOKIE_OWNER] in owner_prefixes or any(action in value for action in loads):
            return True
        for field_id, matched_value, mask in oxm_fields(key[_MATCH]):
            if field_id not in ids_by_field:
                continue
            id_bits, wanted_ids = ids_by_field[field_id]
            if mask & id_bits and (matched_value & id_bits) in wanted_ids:
                return True
        return False

    return test


def _build_port_test(ports: frozenset[int]) -> FlowTest:
    """Return a filter for the flows of a user's controller that match on one of the ports or output to it."""
    in_port = IN_PORT.header & FIELD_ID_BITS
    outputs = [encoded(output(port))[:_OUTPUT_UP_TO_PORT] for port in ports]

    def test(key: FlowKey, value: bytes) -> bool:
        if any(field_id == in_port and port in ports for field_id, port, _ in oxm_fields(key[_MATCH])):
            return True
        return any(action in value for action in outputs)

    return test


def _cookie_prefixes(scope: Scope) -> frozenset[bytes]:
    return frozenset(map(cookies.beginning, scope.owners))


def _encode_load(bits: Bits, value: int) -> bytes:
    """Return the encoded action that loads `value` into the given register bits."""
    return b"".join(part for part in load(bits, value).parts if isinstance(part, bytes))


def find_drift(desired: FlowTable, observed: Iterable[CountedFlow]) -> Iterator[tuple[CountedFlow, Drift]]:
    """Yield each flow that differs from the desired state, together with the kind of difference.

    An extra flow is ignored if the switch learned it or another program installed it.
    """
    missing = dict(desired)
    for flow in observed:
        flow_cookie = cookie(flow.value)
        declared = missing.pop(flow.key, None)
        if declared is None and cookies.is_ours(flow_cookie) and not cookies.is_learned(flow_cookie):
            yield flow, "stale"
        elif declared is not None and declared != flow.value:
            yield flow, "differs"
    yield from ((with_zero_counters(key, value), "missing") for key, value in missing.items())


def with_zero_counters(key: FlowKey, value: bytes) -> CountedFlow:
    """Return a flow with zero counters, to represent a flow that was not read from a switch."""
    return CountedFlow(key, value, 0, 0, 0.0)


def sort_and_paginate(
    flows: Iterable[FoundFlow], query: FlowQuery, earlier: EarlierCounters
) -> Iterator[FoundFlow]:
    """Sort and paginate flows as the query specifies.

    All flows are held in memory only if the query sorts them and has no limit.
    """
    if query.sort == "none":
        return itertools.islice(flows, query.limit)
    rank = _build_sort_key(query.sort, earlier)
    if query.after is not None:
        after = query.after
        flows = (found for found in flows if _flow_position(found) > after)
    if query.limit is not None:
        return iter(heapq.nsmallest(query.limit, flows, key=rank))
    return iter(sorted(flows, key=rank))


def _build_sort_key(sort: str, earlier: EarlierCounters) -> Callable[[FoundFlow], tuple[object, ...]]:
    # The negated keys put the busiest flows first.
    sort_keys: dict[str, Callable[[FoundFlow], float]] = {
        "packets": lambda found: -found.flow.packets,
        "bytes": lambda found: -found.flow.octets,
        "age": lambda found: found.flow.seconds,
        "rate": lambda found: -_packet_rate(found, earlier),
    }
    if sort not in sort_keys:
        return _flow_position
    return lambda found: (sort_keys[sort](found), *_flow_position(found))


def _packet_rate(found: FoundFlow, earlier: EarlierCounters) -> float:
    packets_per_second, _ = rates(found, earlier)
    return packets_per_second or 0.0


def _flow_position(found: FoundFlow) -> FlowPlace:
    key = found.flow.key
    # Sort by bridge, table, descending priority and match.
    return found.bridge, key[_TABLE], -int.from_bytes(key[_PRIORITY], "big"), key[_MATCH]


def rates(found: FoundFlow, earlier: EarlierCounters) -> tuple[float | None, float | None]:
    """Return the packets and the bytes per second of a flow since its earlier counters were read.

    The elapsed time comes from the age of the flow, which the switch measures.
    """
    earlier_flow = earlier.get((found.bridge, found.flow.key))
    if earlier_flow is None or found.flow.seconds <= earlier_flow.seconds:
        return None, None
    seconds = found.flow.seconds - earlier_flow.seconds
    return (
        round(max(0, found.flow.packets - earlier_flow.packets) / seconds, 3),
        round(max(0, found.flow.octets - earlier_flow.octets) / seconds, 3),
    )


@dataclass
class FlowViewer:
    """Converts the OpenFlow flows of one host to API response objects.

    `owners` maps a flow cookie to the object that produced the flow, such as a network or an ACL.
    `before` holds the counters of an earlier reading, if traffic rates are wanted.
    """

    names: HostNames
    owners: Mapping[int, Owner]
    before: EarlierCounters = field(default_factory=dict)
    _names_by_bridge: dict[str, Names] = field(default_factory=dict)
    _action_texts: dict[tuple[str, str], str] = field(default_factory=dict)

    def view(self, found: FoundFlow) -> FlowView:
        decoded = describe(Flow(found.flow.key, found.flow.value), foreign_action_text)
        names = self._names_by_bridge.get(found.bridge)
        if names is None:
            names = self.names.of_bridge(found.bridge)
            self._names_by_bridge[found.bridge] = names
        # The owner is None if the cookie is foreign or its object is gone. Rule number 0 means no rule.
        owner, number = cookies.resolve(decoded.cookie, self.owners) or (None, 0)
        if cookies.is_learned(decoded.cookie):
            owner = self._learned_from(found.bridge, decoded.actions_text)
        packet_rate, byte_rate = rates(found, self.before)
        table = decoded.table_name
        describe_match = match_words
        if self.names.bridges[found.bridge].controller:  # Our names for tables and registers do not apply.
            table = str(found.flow.key[_TABLE])
            describe_match = foreign_match_words
            owner = None
        action_description = self._describe_actions(found.bridge, decoded.actions_text)
        if table in (OUTSIDE_FROM.name, OUTSIDE_TO.name) and action_description == "drop":
            action_description = "only count"
        words = f"{describe_match(decoded.match_text, names)} → {action_description}"
        return FlowView(
            host=self.names.host,
            bridge=found.bridge,
            table=table,
            table_id=found.flow.key[_TABLE],
            priority=decoded.priority,
            match=decoded.match_text,
            actions=decoded.actions_text,
            words=words,
            cookie=f"0x{decoded.cookie:016x}",
            entity=owner.text if owner is not None else "",
            rule=cookies.shown_rule(owner, number),
            source=self.names.source(owner, number) if owner is not None else None,
            packets=found.flow.packets,
            bytes=found.flow.octets,
            packets_per_second=packet_rate,
            bytes_per_second=byte_rate,
            age=round(found.flow.seconds, 3),
            idle_timeout=decoded.idle_timeout,
            hard_timeout=decoded.hard_timeout,
            flags=decoded.flags,
            drift=found.drift,
        ).at(found.flow.key[_MATCH])

    def _describe_actions(self, bridge: str, actions: str) -> str:
        """Describe actions in words. The result is cached, because many flows have the same actions."""
        key = bridge, actions
        if key not in self._action_texts:
            if len(self._action_texts) >= MAX_CACHED_TEXTS:
                self._action_texts.clear()
            in_words = foreign_action_words if self.names.bridges[bridge].controller else action_words
            self._action_texts[key] = in_words(actions, self._names_by_bridge[bridge])
        return self._action_texts[key]

    def _learned_from(self, bridge: str, actions: str) -> Owner | None:
        """Return the owner, such as a link, of the port on which a MAC address was learned."""
        port = _LEARNED_PORT.search(actions)
        return None if port is None else self.names.port_owners.get((bridge, int(port[1], 0)))
