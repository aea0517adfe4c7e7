"""Turn the rules of nftables into steps. The format is in libnftables-json(5)."""

import json
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial
from typing import Any, Final

from vswitchctl.drivers.bridged_drops.traffic import Match, Step, Traffic, match_all, match_any, negate
from vswitchctl.drivers.firewall_chains import Chain, group_rules, list_base_chains
from vswitchctl.drivers.through_host.routes import FAMILIES
from vswitchctl.drivers.through_host.table import list_elements

_HOOKS: Final = ("prerouting", "forward", "postrouting")
_DEVICE_KEYS: Final = ("iifname", "oifname", "iif", "oif")
_BRIDGE_KEYS: Final = ("ibrname", "obrname", "ibridgename", "obridgename")
_PROTOCOL_VERSIONS: Final = {"ip": 4, "icmp": 4, "ip6": 6, "icmpv6": 6, "rt": 6}
_SILENT_STATEMENTS: Final = {"counter", "log", "mangle", "notrack"}
"""These statements do not end a rule early."""


class NftablesRules:
    """The methods raise ApplyError, because they list the elements of a set when a rule needs them."""

    def __init__(self, objects: list[dict[str, Any]]) -> None:
        self.policies = {chain: policy for chain, _, policy in list_base_chains(objects, _HOOKS)}
        self._rules = group_rules(objects)
        self._list_elements = cache(list_elements)
        self._select_addresses = cache(self._find_addresses)
        self._filled_by_packets = set(re.findall(r'"set": "(@[^"]+)"', json.dumps(objects)))

    def list_steps(self, chain: Chain, traffic: Traffic) -> Iterator[Step]:
        for statements in self._rules.get(chain, ()):
            yield from self._read_rule(chain, statements, traffic)

    def _read_rule(self, chain: Chain, statements: list[dict[str, Any]], traffic: Traffic) -> Iterator[Step]:
        if not statements or not _may_decide(statements[-1]):
            return
        *conditions, last = statements
        matches = []
        words: list[object] = []
        for statement in conditions:
            if "match" in statement:
                matches.append(self._judge(chain, statement["match"], traffic, words))
            elif _SILENT_STATEMENTS.isdisjoint(statement):
                matches.append(None)
                words.append(list(statement) if "quota" in statement else statement)
            if False in matches:
                return
        names_address = any(_is_address(one["match"]["left"]) for one in conditions if "match" in one)
        if "vmap" not in last:
            yield _make_step(chain, match_all(matches), last, words, names_address=names_address)
            return
        key = last["vmap"]["key"]
        cases = self._list_values(chain, "map", last["vmap"]["data"])
        # An exact key precedes the wildcard.
        for value, verdict in sorted(cases, key=lambda case: case[0] == "*"):
            match = match_all([*matches, _judge_value(chain, key, value, traffic)])
            is_by_address = names_address or _is_address(key)
            yield _make_step(chain, match, verdict, [*words, key, value], names_address=is_by_address)

    def _judge(self, chain: Chain, match: dict[str, Any], traffic: Traffic, words: list[object]) -> Match:
        """Decide a condition, and append to `words` what of it concerns the traffic."""
        field, operator, data = match["left"], match["op"], match["right"]
        if _is_of_other_version(field, traffic):
            return False
        if operator not in ("==", "!=", "in") or str(data) in self._filled_by_packets:
            words.append(match)
            return None
        values = self._list_values(chain, "set", data)
        if _is_address(field) and isinstance(data, str) and data.startswith("@"):
            values = self._select_addresses(chain, data, traffic._replace(state=""))
        judged = [
            (_judge_value(chain, field, value, traffic), value) for value in map(_without_timer, values)
        ]
        relevant = sorted(json.dumps(value) for result, value in judged if result is not False)
        words += [field, operator, relevant]
        result = match_any(result for result, _ in judged)
        return negate(result) if operator == "!=" else result

    def _find_addresses(self, chain: Chain, name: str, traffic: Traffic) -> list[Any]:
        """Return the elements of a set that the traffic may have, because a blocklist can be huge."""
        values = map(_without_timer, self._list_values(chain, "set", name))
        return [value for value in values if _judge_address(value, traffic, is_destination=True) is not False]

    def _list_values(self, chain: Chain, kind: Any, data: Any) -> list[Any]:
        match data:
            case str() if data.startswith("@"):
                return self._list_elements(kind, chain.family, chain.table, data.removeprefix("@"))
            case {"set": list(members)} | [*members]:
                return members
            case {"set": member}:
                return [member]
        return [data]


def _may_decide(statement: dict[str, Any]) -> bool:
    return _drops(statement) or not statement.keys().isdisjoint({"accept", "return", "jump", "goto", "vmap"})


def _drops(statement: dict[str, Any]) -> bool:
    """A program behind a queue may drop, and nft gives a chain without a name only as text."""
    if "xt" in statement:
        return (statement["xt"] or {}).get("name") in ("REJECT", "NFQUEUE", None)
    if "text" in statement:
        return re.search(r"\b(drop|reject|queue|vmap)\b|\b(jump|goto) [^{]", statement["text"]) is not None
    return not statement.keys().isdisjoint({"drop", "reject", "queue"})


def _make_step(
    chain: Chain, match: Match, verdict: dict[str, Any], words: list[object], *, names_address: bool
) -> Step:
    text = json.dumps([*words, verdict])
    for jump in ("jump", "goto"):
        if jump in verdict:
            return Step(match, jump, text, chain._replace(name=verdict[jump]["target"]), names_address)
    if _drops(verdict):
        is_certain = verdict.keys() <= {"drop", "reject"}
        return Step(match_all([match, is_certain or None]), "drop", text, names_address=names_address)
    if "continue" in verdict:
        return Step(False, "accept", text)
    return Step(match, "accept" if "accept" in verdict else "return", text)


def _is_address(field: Any) -> bool:
    match field:
        case {"payload": {"protocol": "ip" | "ip6", "field": "saddr" | "daddr"}}:
            return True
    return False


def _is_of_other_version(field: Any, traffic: Traffic) -> bool:
    match field:
        case {"payload": {"protocol": protocol}} | {"exthdr": {"name": protocol}}:
            return _PROTOCOL_VERSIONS.get(protocol, traffic.subnet.version) != traffic.subnet.version
    return False


def _without_timer(value: Any) -> Any:
    """Return an element of a set without its comment, its counter and its timeout."""
    return value["elem"]["val"] if isinstance(value, dict) and "elem" in value else value


def _judge_value(chain: Chain, field: Any, value: Any, traffic: Traffic) -> Match:
    """Decide whether a field of the packets has a value, or lies in a prefix or a range."""
    value = _without_timer(value)
    if _is_of_other_version(field, traffic):
        return False
    if value == "*":
        return True
    if _is_address(field):
        return _judge_address(value, traffic, is_destination=field["payload"]["field"] == "daddr")
    match field, value:
        case {"concat": fields}, {"concat": values}:
            pairs = zip(fields, values, strict=True)
            return match_all(_judge_value(chain, one, part, traffic) for one, part in pairs)
        case {"meta": {"key": key}}, str():
            return _judge_meta(chain, key, value, traffic)
    return _judge_lookup(field, value, traffic)


def _judge_meta(chain: Chain, key: str, value: str, traffic: Traffic) -> Match:
    if key in _DEVICE_KEYS and chain.family == "bridge":
        return traffic.match_ports([value])
    if key in (*_DEVICE_KEYS, *_BRIDGE_KEYS):
        return traffic.match_bridge([value])
    return value == f"ipv{traffic.subnet.version}" if key == "nfproto" else None


def _judge_lookup(field: Any, value: Any, traffic: Traffic) -> Match:
    """Decide what the kernel finds in its connections and routes."""
    match field, value:
        case {"ct": {"key": "state"}}, "new" | "established" | "related" | "invalid":
            return bool(value == traffic.state)
        case {"fib": {"result": "type"}}, "local":
            return False
        case {"fib": {"result": "oif", "flags": [*flags]}}, False | 0 | "0" if "saddr" in flags:
            return False  # The reverse path is right.
    return None


def _judge_address(value: Any, traffic: Traffic, *, is_destination: bool) -> Match:
    family = FAMILIES[traffic.subnet.version]
    match_span = partial(traffic.match_span, is_destination=is_destination)

    def read(text: object) -> int:
        return int.from_bytes(socket.inet_pton(family, str(text)))

    with suppress(OSError):  # The address is compared with another field.
        match value:
            case str():
                return match_span(read(value), read(value))
            case {"range": [first, last]}:
                return match_span(read(first), read(last))
            case {"prefix": {"addr": address, "len": length}}:
                size = 1 << (traffic.subnet.max_prefixlen - length)
                return match_span(read(address), read(address) + size - 1)
    return None
