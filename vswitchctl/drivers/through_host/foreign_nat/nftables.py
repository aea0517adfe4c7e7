"""Read the native rules of nftables. The format is in libnftables-json(5)."""

import json
import re
from collections.abc import Iterator
from itertools import product
from typing import Any, Final, Literal

from vswitchctl.drivers.firewall_chains import (
    Chain,
    group_rules,
    list_base_chains,
    list_targets,
)
from vswitchctl.drivers.through_host.foreign_nat.rule import Conditions, NatRule
from vswitchctl.drivers.through_host.table import list_elements

_PLAIN_FIELDS: Final = frozenset(("iif", "iifname", "ip daddr", "tcp dport", "udp dport", "th dport"))
_TRUE_FOR_FORWARDS: Final = (
    {"op": "==", "left": {"fib": {"result": "type", "flags": ["daddr"]}}, "right": "local"},
    {"op": "in", "left": {"ct": {"key": "state"}}, "right": "new"},
)
_TRANSLATION: Final = re.compile(r"\b(dnat|redirect)\b")
_ACTION: Final = re.compile(r"\b(dnat|redirect|jump|goto|vmap|accept|return)\b")


def read_nftables_nat(objects: list[dict[str, Any]]) -> Iterator[NatRule]:
    """Yield the rules for IPv4 in the tables that change a destination. Raises ApplyError."""
    outgoing = {base.chain for base in list_base_chains(objects, ["output"])}
    by_chain = group_rules(objects)
    tables = {chain.table for chain, rules in by_chain.items() if _TRANSLATION.search(json.dumps(rules))}
    for chain, rules in by_chain.items():
        if chain.table in tables and chain.family != "ip6" and chain not in outgoing:
            for statements in rules:
                yield from _read_rule(chain, statements)


def _read_rule(chain: Chain, statements: list[dict[str, Any]]) -> Iterator[NatRule]:
    if not _ACTION.search(json.dumps(statements)):  # This saves listing the rule's sets.
        return
    wanted = _read_conditions(chain, statements, "==")
    unwanted = _read_conditions(chain, statements, "!=")
    if not _admits_ipv4(wanted, unwanted):
        return
    for protocol in ("tcp", "udp"):
        if f"{protocol} dport" in unwanted:  # nft does not print the match that this implies.
            wanted["l4proto"] = [protocol]
    rule = NatRule(chain, wanted, unwanted, is_plain=all(map(_is_plain, statements)))
    for case, statement in product(_expand_concatenations(rule, statements), statements):
        yield from _list_actions(case, statement)


def _is_plain(statement: dict[str, Any]) -> bool:
    match statement:
        case {"match": match} if match in _TRUE_FOR_FORWARDS:
            return True
        case {"match": {"op": "==", "left": field}}:
            return _name_field(field) in {*_PLAIN_FIELDS, "l4proto", "nfproto"}
        case {"match": {"op": "!=", "left": field}}:
            return _name_field(field) in _PLAIN_FIELDS
    return "counter" in statement or "log" in statement or any(map(_ACTION.fullmatch, statement))


def _admits_ipv4(wanted: Conditions, unwanted: Conditions) -> bool:
    if wanted.get("nfproto") == ["ipv6"] or unwanted.get("nfproto") == ["ipv4"]:
        return False
    return not any(field.startswith("ip6 ") for field in wanted)


def _expand_concatenations(rule: NatRule, statements: list[dict[str, Any]]) -> list[NatRule]:
    """Return a rule for each element of a match such as 'ip daddr . tcp dport { ... }'."""
    cases = [rule]
    for statement in statements:
        match statement.get("match"):
            case {"op": "==", "left": {"concat": _} as fields, "right": data}:
                keys = _list_members(rule.chain, "set", data)
                cases = [_demand(case, fields, key) for case, key in product(cases, keys)]
    return cases


def _list_actions(rule: NatRule, statement: dict[str, Any]) -> Iterator[NatRule]:
    """Yield what a statement does. Each element of a map counts as a rule."""
    match statement:
        case {"dnat": {"family": "ip6"}}:
            return
        case {"vmap": lookup}:
            for case, verdict in _list_cases(rule, lookup):
                yield from _list_actions(case, verdict)
        case {"dnat": {"addr": {"map": lookup}}} | {"dnat": {"port": {"map": lookup}}}:
            address = statement["dnat"].get("addr")
            for case, target in _list_cases(rule, lookup):
                yield case._replace(target=json.dumps(address if isinstance(address, str) else target))
        case {"dnat": target}:
            yield rule._replace(target=json.dumps(target))
        case {"text": text} if "dnat " in text:  # An anonymous chain.
            yield rule._replace(target=text)
        case {"redirect": _}:
            yield rule
        case {"accept": _} | {"return": _}:
            yield rule._replace(exempts=True)
        case _:
            yield from (rule._replace(jump=target) for target in list_targets(rule.chain, statement))


def _list_cases(rule: NatRule, lookup: dict[str, Any]) -> Iterator[tuple[NatRule, Any]]:
    """Yield the rule with each key of a map as a further condition, and the value for that key."""
    for key, value in _list_members(rule.chain, "map", lookup["data"]):
        yield _demand(rule, lookup["key"], key), value


def _demand(rule: NatRule, fields: Any, key: Any) -> NatRule:
    pairs = zip(_split(fields), _split(key), strict=False)
    conditions = {_name_field(field): [part] for field, part in pairs}
    is_plain = rule.is_plain and conditions.keys() <= _PLAIN_FIELDS
    return rule._replace(wanted=rule.wanted | conditions, is_plain=is_plain)


def _list_members(chain: Chain, kind: Literal["set", "map"], data: Any) -> list[Any]:
    """Return the elements of a set or a map, or the single value."""
    match data:
        case str() if data.startswith("@"):
            return list_elements(kind, chain.family, chain.table, data.removeprefix("@"))
        case {"set": members}:
            return list(members)
    return [data]


def _split(expression: Any) -> list[Any]:
    """Return the parts of a concatenation, or the expression alone."""
    match expression:
        case {"elem": {"val": value}}:  # It has a comment, a counter or a timeout.
            return _split(value)
        case {"concat": parts}:
            return list(parts)
    return [expression]


def _name_field(expression: Any) -> str:
    match expression:
        case {"payload": field} | {"meta": field}:
            name = " ".join(map(str, field.values()))
            return "l4proto" if name == "ip protocol" else name
    return ""


def _read_conditions(chain: Chain, statements: list[dict[str, Any]], operator: str) -> Conditions:
    conditions: Conditions = {}
    for match in (statement["match"] for statement in statements if "match" in statement):
        field = _name_field(match["left"])
        is_blocklist = field.endswith(" saddr") and str(match["right"]).startswith("@")  # It can be huge.
        if field and match["op"] == operator and not is_blocklist:
            members = _list_members(chain, "set", match["right"])
            earlier = conditions.get(field, []) if operator == "!=" else []
            conditions[field] = earlier + [part for member in members for part in _split(member)]
    return conditions
