"""Read the rules of the host's firewall that change a destination. The format is in libnftables-json(5)."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import product
from operator import attrgetter
from typing import Any, Final, Literal, NamedTuple

from vswitchctl.drivers.firewall_chains import (
    Chain,
    group_rules,
    list_base_chains,
    list_iptables_rules,
    list_targets,
)
from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.drivers.through_host.table import list_elements, list_ruleset
from vswitchctl.errors import ApplyError
from vswitchctl.runtime.grouping import group_by

_Conditions = dict[str, list[Any]]
"""The values that a rule demands or excludes for each field, as in {'tcp dport': [80, 443]}."""

_ANY_ADDRESS: Final = "0.0.0.0/0"
_PLAIN_FIELDS: Final = frozenset(("iif", "iifname", "ip daddr", "tcp dport", "udp dport"))
_PLAIN_LINE: Final = re.compile(
    r"-A \S+(( !)? -(d|i|-dports?) \S+| -p \S+| -m (tcp|udp|multiport))* -[jg] .*"
)
_EXEMPTION: Final = re.compile(r"\b(accept|return)\b")
_ACTION: Final = re.compile(r"\b(dnat|redirect|jump|goto|vmap|return)\b")


class NatRule(NamedTuple):
    """A rule that changes the destination, or that jumps to another chain."""

    chain: Chain
    wanted: _Conditions
    unwanted: _Conditions
    target: str = ""
    """The text that has the new destination, or '' if the rule leads to the host itself."""
    jump: Chain | None = None
    is_plain: bool = False
    """Whether only the device, the destination and the protocol decide, and no earlier rule can exempt."""

    def admits(self, device: str) -> bool:
        """Check whether the rule may match the packets from a device."""
        names = map(str, self.wanted.get("iifname", self.wanted.get("iif", ["*"])))
        excluded = map(str, self.unwanted["iifname"])
        if any(fnmatchcase(device, name) for name in excluded):
            return False
        return any(fnmatchcase(device, name) for name in names)

    def admits_sources(self, subnet: IPv4Network | IPv6Network) -> bool:
        """Check whether the rule may match the packets from any address of a subnet."""
        first, last = int(subnet[0]), int(subnet[-1])
        excluded = map(_read_addresses, self.unwanted.get("ip saddr", ()))
        if any(first in span and last in span for span in excluded):
            return False
        wanted = map(_read_addresses, self.wanted.get("ip saddr", [_ANY_ADDRESS]))
        return any(span.start <= last and first < span.stop for span in wanted)

    def admits_destination(self, address: Address) -> bool:
        excluded = map(_read_addresses, self.unwanted.get("ip daddr", ()))
        if any(int(address) in span for span in excluded):
            return False
        wanted = map(_read_addresses, self.wanted.get("ip daddr", [_ANY_ADDRESS]))
        return any(int(address) in span for span in wanted)

    def follow(self, rule: NatRule) -> NatRule:
        """Return a rule of the chain to which this one jumps, with the conditions of both."""
        return rule._replace(
            wanted=self.wanted | rule.wanted,
            unwanted=self.unwanted | rule.unwanted,
            is_plain=self.is_plain and rule.is_plain,
        )


def list_nat_rules(may_match: Callable[[NatRule], bool]) -> Iterator[NatRule]:
    """Yield the reachable rules that change the destination, with the conditions of the jumps to them."""
    try:
        objects = list_ruleset()
        rules = [*_list_nftables_rules(objects), *_list_iptables_rules()]
    except ApplyError:  # An unreadable firewall must not block every forward.
        return
    targets = {rule.jump for rule in rules}
    by_chain = group_by(filter(may_match, rules), attrgetter("chain"))
    hooked = {base.chain for base in list_base_chains(objects, ["prerouting"])}
    hooked.add(Chain("ip", "nat", "PREROUTING"))  # nft does not see the legacy backend.
    first = [rule for rule in rules if rule.chain not in targets and may_match(rule)]
    waiting = [rule._replace(is_plain=rule.is_plain and rule.chain in hooked) for rule in first]
    followed = set()
    while waiting:
        rule = waiting.pop()
        way = rule.jump, repr((rule.wanted, rule.unwanted, rule.is_plain))
        if rule.jump is None:
            yield rule
        elif way not in followed:
            followed.add(way)
            waiting += map(rule.follow, by_chain.get(rule.jump, ()))


def _list_nftables_rules(objects: list[dict[str, Any]]) -> Iterator[NatRule]:
    outgoing = {base.chain for base in list_base_chains(objects, ["output"])}
    for chain, rules in group_rules(objects).items():
        if chain in outgoing or chain.family == "ip6":
            continue
        returned: list[Any] = []
        exempts = False
        for statements in rules:
            text = json.dumps(statements)
            exempts = exempts or _EXEMPTION.search(text) is not None
            if not _ACTION.search(text):  # This saves listing the rule's sets.
                continue
            wanted = _read_conditions(chain, statements, "==")
            unwanted = _read_conditions(chain, statements, "!=")
            if not _admits_ipv4(wanted, unwanted):
                continue
            unwanted["iifname"] = [*returned, *unwanted.get("iifname", ()), *unwanted.get("iif", ())]
            if [one for one in statements if "counter" not in one][1:] == [{"return": None}]:
                returned += wanted.get("iifname", ())
            is_plain = not exempts and all(map(_is_plain, statements))
            cases = _expand_concatenations(NatRule(chain, wanted, unwanted, is_plain=is_plain), statements)
            for case, statement in product(cases, statements):
                yield from _list_actions(case, statement)


def _is_plain(statement: dict[str, Any]) -> bool:
    match statement:
        case {"match": {"op": "==", "left": field}}:
            return _name_field(field) in {*_PLAIN_FIELDS, "l4proto", "nfproto"}
        case {"match": {"op": "!=", "left": field}}:
            return _name_field(field) in _PLAIN_FIELDS
    return statement.keys() <= {"counter", "log", "dnat", "redirect", "jump", "goto"}


def _admits_ipv4(wanted: _Conditions, unwanted: _Conditions) -> bool:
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


def _list_iptables_rules() -> Iterator[NatRule]:
    """Read these from iptables-save, because nft shows neither multiport's ports nor the legacy backend."""
    returned = defaultdict[Chain, list[str]](list)
    exempting = set()
    for chain, line in list_iptables_rules():
        returned[chain] += re.findall(r"^-A \S+ -i (\S+) -j RETURN$", line)
        options = dict(re.findall(r"(?<!! )(?<!\S)-(-dport|-to-destination|[dgijps])s? (\S+)", line))
        negated = dict(re.findall(r" ! -(-dport|[dis])s? (\S+)", line))
        action = options.get("j") or options.get("g")
        if chain.table != "nat" or chain.name == "OUTPUT" or action is None:
            continue
        if action in ("ACCEPT", "RETURN"):
            exempting.add(chain)
        wanted = _read_options(options, options.get("p"))
        unwanted = _read_options(negated, options.get("p"))
        unwanted["iifname"] = [name.replace("+", "*") for name in returned[chain]] + unwanted.get(
            "iifname", []
        )
        is_plain = chain not in exempting and _PLAIN_LINE.fullmatch(line) is not None
        rule = NatRule(chain, wanted, unwanted, is_plain=is_plain)
        if action in ("DNAT", "REDIRECT"):
            yield rule._replace(target=options.get("-to-destination", ""))
        else:
            yield rule._replace(jump=chain._replace(name=action))


def _read_options(options: dict[str, str], protocol: str | None) -> _Conditions:
    spans = re.findall(r"(\d+):?(\d*)", options.get("-dport", ""))
    conditions: _Conditions = {
        "iifname": options.get("i", "").replace("+", "*").split(),
        "ip daddr": options.get("d", "").split(),
        "ip saddr": options.get("s", "").split(),
        "l4proto": options.get("p", "").split(),
        f"{protocol} dport": [{"range": (int(first), int(last or first))} for first, last in spans],
    }
    return {field: values for field, values in conditions.items() if values}


def _read_conditions(chain: Chain, statements: list[dict[str, Any]], operator: str) -> _Conditions:
    conditions = {}
    for match in (statement["match"] for statement in statements if "match" in statement):
        field = _name_field(match["left"])
        is_blocklist = field.endswith(" saddr") and str(match["right"]).startswith("@")  # It can be huge.
        if field and match["op"] == operator and not is_blocklist:
            members = _list_members(chain, "set", match["right"])
            conditions[field] = [part for member in members for part in _split(member)]
    return conditions


def _read_addresses(value: Any) -> range:
    """Return the numbers of the addresses in a prefix or a range. Anything else may be any address."""
    match value:
        case {"range": [first, last]}:
            return range(int(ip_address(first)), int(ip_address(last)) + 1)
        case {"prefix": prefix}:
            value = "{addr}/{len}".format_map(prefix)
    try:
        network = ip_network(value)
    except ValueError:  # This is the wildcard of a map, or a mask of iptables that is no prefix.
        network = ip_network(_ANY_ADDRESS)
    return range(int(network[0]), int(network[-1]) + 1)
