"""List what the host's firewall already forwards, and where to. The format is in libnftables-json(5)."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from operator import attrgetter
from typing import Any, Literal, NamedTuple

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


class TranslatedPorts(NamedTuple):
    protocol: str
    ports: range
    chain: Chain


class _Rule(NamedTuple):
    """A rule that changes the destination, or that jumps to another chain."""

    chain: Chain
    wanted: _Conditions
    unwanted: _Conditions
    target: str = ""
    """The text that has the new destination, or '' if the rule leads to the host itself."""
    jump: Chain | None = None

    def admits(self, device: str) -> bool:
        """Check whether the rule may match the packets from a device. A named set begins with '@'."""
        names = map(str, self.wanted.get("iifname") or self.wanted.get("iif") or ["*"])
        excluded = map(str, self.unwanted["iifname"])
        if any(fnmatchcase(device, name) for name in excluded):
            return False
        return any(name.startswith("@") or fnmatchcase(device, name) for name in names)

    def admits_sources(self, subnet: IPv4Network | IPv6Network) -> bool:
        """Check whether the rule may match the packets from any address of a subnet."""
        excluded = filter(None, map(_read_prefix, self.unwanted.get("ip saddr", ())))
        if any(subnet[0] in prefix and subnet[-1] in prefix for prefix in excluded):
            return False
        wanted = list(map(_read_prefix, self.wanted.get("ip saddr", ())))
        return not wanted or any(prefix is None or prefix.overlaps(subnet) for prefix in wanted)

    def list_ports(self, protocol: str) -> list[Any]:
        """Return the destination ports that the rule demands. Those of 'th' hold for any protocol."""
        if protocol not in self.wanted.get("l4proto", [protocol]):
            return []
        return self.wanted.get(f"{protocol} dport") or self.wanted.get("th dport", [])


def list_translated_ports(
    addresses: Collection[Address], devices: Collection[str]
) -> Iterator[TranslatedPorts]:
    """Yield the ports whose destination a foreign rule changes, if they arrive at an address by a device."""
    for rule in _list_rules(lambda rule: any(map(rule.admits, devices))):
        if not any(_has(value, addresses) for value in rule.wanted.get("ip daddr", ["0.0.0.0/0"])):
            continue
        for protocol in ("tcp", "udp"):
            for value in rule.list_ports(protocol):
                yield TranslatedPorts(protocol, _read_ports(value), rule.chain)


def translates_into(subnet: IPv4Network | IPv6Network, device: str) -> bool:
    """Check whether a DNAT rule may lead from a device into a subnet."""
    for rule in _list_rules(lambda rule: rule.admits(device) and rule.admits_sources(subnet)):
        targets = re.findall(r"\d+\.\d+\.\d+\.\d+", rule.target)
        if any(ip_address(target) in subnet for target in targets):
            return True
    return False


def _list_rules(may_match: Callable[[_Rule], bool]) -> Iterator[_Rule]:
    """Yield the reachable rules that change the destination, with the conditions of the jumps to them."""
    try:
        rules = [*_list_nftables_rules(), *_list_iptables_rules()]
    except ApplyError:  # An unreadable firewall must not block every forward.
        return
    targets = {rule.jump for rule in rules}
    by_chain = group_by(filter(may_match, rules), attrgetter("chain"))
    waiting = [rule for rule in rules if rule.chain not in targets and may_match(rule)]
    followed = set()
    while waiting:
        rule = waiting.pop()
        way = rule.jump, repr(rule.wanted)
        if rule.jump is None:
            yield rule
        elif way not in followed:
            followed.add(way)
            waiting += [one._replace(wanted=rule.wanted | one.wanted) for one in by_chain.get(rule.jump, ())]


def _list_nftables_rules() -> Iterator[_Rule]:
    objects = list_ruleset()
    outgoing = {base.chain for base in list_base_chains(objects, ["output"])}
    for chain, rules in group_rules(objects).items():
        if chain in outgoing or chain.family == "ip6":
            continue
        returned: list[Any] = []
        for statements in rules:
            wanted = _read_conditions(statements, "==")
            unwanted = _read_conditions(statements, "!=")
            unwanted["iifname"] = [*returned, *unwanted.get("iifname", ()), *unwanted.get("iif", ())]
            if [one for one in statements if "counter" not in one][1:] == [{"return": None}]:
                returned += wanted.get("iifname", ())
            for statement in statements:
                for action in _list_actions(_Rule(chain, wanted, unwanted), statement):
                    yield _look_up_ports(action)


def _list_actions(rule: _Rule, statement: dict[str, Any]) -> Iterator[_Rule]:
    """Yield what a statement does. Each element of a map counts as a rule."""
    match statement:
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


def _list_cases(rule: _Rule, lookup: dict[str, Any]) -> Iterator[tuple[_Rule, Any]]:
    """Yield the rule with each key of a map as a further condition, and the value for that key."""
    fields = [_name_field(field) for field in _split(lookup["key"])]
    for key, value in _list_members(rule.chain, "map", lookup["data"]):
        conditions = {field: [part] for field, part in zip(fields, _split(key), strict=False)}
        yield rule._replace(wanted=rule.wanted | conditions), value


def _look_up_ports(rule: _Rule) -> _Rule:
    """Replace each named set of ports by its elements. Sets of addresses can be too large for that."""
    wanted = dict(rule.wanted)
    for field, values in rule.wanted.items():
        if field.endswith(" dport") and str(values[0]).startswith("@"):
            wanted[field] = _list_members(rule.chain, "set", values[0])
    return rule._replace(wanted=wanted)


def _list_members(chain: Chain, kind: Literal["set", "map"], data: Any) -> list[Any]:
    if isinstance(data, str):
        return list_elements(kind, chain.family, chain.table, data.removeprefix("@"))
    return list(data["set"])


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
            return " ".join(map(str, field.values()))
    return ""


def _list_iptables_rules() -> Iterator[_Rule]:
    """Read these from iptables-save, because nft shows neither multiport's ports nor the legacy backend."""
    returned = defaultdict[Chain, list[str]](list)
    for chain, line in list_iptables_rules():
        returned[chain] += re.findall(r"^-A \S+ -i (\S+) -j RETURN$", line)
        options = dict(re.findall(r"(?<!! )(?<!\S)-(-dport|-to-destination|[dgijps])s? (\S+)", line))
        action = options.get("j") or options.get("g")
        if chain.table != "nat" or chain.name == "OUTPUT" or action is None:
            continue
        spans = re.findall(r"(\d+):?(\d*)", options.get("-dport", ""))
        ports = [{"range": (int(first), int(last or first))} for first, last in spans]
        wanted: _Conditions = {
            "iifname": options.get("i", "").replace("+", "*").split(),
            "ip daddr": options.get("d", "").split(),
            "ip saddr": options.get("s", "").split(),
            f"{options.get('p')} dport": ports,
        }
        wanted = {field: values for field, values in wanted.items() if values}
        excluded = [*returned[chain], *re.findall(r" ! -i (\S+)", line)]
        unwanted: _Conditions = {
            "iifname": [name.replace("+", "*") for name in excluded],
            "ip saddr": re.findall(r" ! -s (\S+)", line),
        }
        if action in ("DNAT", "REDIRECT"):
            yield _Rule(chain, wanted, unwanted, options.get("-to-destination", ""))
        else:
            yield _Rule(chain, wanted, unwanted, jump=chain._replace(name=action))


def _read_conditions(statements: list[dict[str, Any]], operator: str) -> _Conditions:
    conditions = {}
    for match in (statement["match"] for statement in statements if "match" in statement):
        field = _name_field(match["left"])
        value = match["right"]
        if field and match["op"] == operator:
            is_set = isinstance(value, dict) and "set" in value
            conditions[field] = value["set"] if is_set else [value]
    return conditions


def _has(value: Any, addresses: Collection[Address]) -> bool:
    prefix = _read_prefix(value)
    return prefix is not None and any(address in prefix for address in addresses)


def _read_prefix(value: Any) -> IPv4Network | IPv6Network | None:
    """Return None for anything but an address or a prefix, such as a range or a named set."""
    if isinstance(value, dict) and "prefix" in value:
        value = "{addr}/{len}".format_map(value["prefix"])
    try:
        return ip_network(value)
    except ValueError:
        return None


def _read_ports(value: Any) -> range:
    match _split(value):
        case [int(port)]:
            return range(port, port + 1)
        case [{"range": [first, last]}]:
            return range(first, last + 1)
    return range(0)
