"""List what the host's firewall already forwards, and where to. The format is in libnftables-json(5)."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple

from vswitchctl.drivers.firewall_chains import (
    Chain,
    Jump,
    find_unreached,
    group_rules,
    list_base_chains,
    list_iptables_rules,
    list_targets,
)
from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.drivers.through_host.table import list_ruleset
from vswitchctl.errors import ApplyError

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


def list_translated_ports(
    addresses: Collection[Address], devices: Collection[str]
) -> Iterator[TranslatedPorts]:
    """Yield the ports whose destination a foreign rule changes, if they arrive at an address by a device."""
    for rule in _list_rules(devices):
        if not any(_has(value, addresses) for value in rule.wanted.get("ip daddr", ["0.0.0.0/0"])):
            continue
        for protocol in ("tcp", "udp"):
            for value in rule.wanted.get(f"{protocol} dport", ()):
                yield TranslatedPorts(protocol, _read_ports(value), rule.chain)


def translates_into(subnet: IPv4Network | IPv6Network, device: str) -> bool:
    """Check whether a DNAT rule may lead from a device into a subnet. A named map begins with '@'."""
    for rule in _list_rules([device]):
        if not rule.admits_sources(subnet):
            continue
        targets = re.findall(r"\d+\.\d+\.\d+\.\d+", rule.target)
        if "@" in rule.target or any(ip_address(target) in subnet for target in targets):
            return True
    return False


def _list_rules(devices: Collection[str]) -> Iterator[_Rule]:
    """Yield the rules that change the destination of packets from one of the devices."""
    try:
        rules = [*_list_nftables_rules(), *_list_iptables_rules()]
    except ApplyError:  # An unreadable firewall must not block every forward.
        return
    jumps = [Jump(rule.chain, rule.jump, any(map(rule.admits, devices))) for rule in rules if rule.jump]
    unreached = find_unreached(jumps)
    for rule in rules:
        if rule.jump is None and rule.chain not in unreached and any(map(rule.admits, devices)):
            yield rule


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
            yield from _list_actions(_Rule(chain, wanted, unwanted), statements)


def _list_actions(rule: _Rule, statements: list[dict[str, Any]]) -> Iterator[_Rule]:
    for statement in statements:
        for target in list_targets(rule.chain, statement):
            yield rule._replace(jump=target)
        if "dnat" in statement or "dnat " in statement.get("text", ""):  # An anonymous chain.
            yield rule._replace(target=json.dumps(statement))
        elif "redirect" in statement:
            yield rule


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
            "iifname": [options.get("i", "+").replace("+", "*")],
            "ip daddr": [options.get("d", "0.0.0.0/0")],
            "ip saddr": [options.get("s", "0.0.0.0/0")],
            f"{options.get('p')} dport": ports,
        }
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
        field = match["left"].get("payload") or match["left"].get("meta")
        value = match["right"]
        if field and match["op"] == operator:
            is_set = isinstance(value, dict) and "set" in value
            conditions[" ".join(map(str, field.values()))] = value["set"] if is_set else [value]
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
    if isinstance(value, int):
        return range(value, value + 1)
    if isinstance(value, dict) and "range" in value:
        first, last = value["range"]
        return range(first, last + 1)
    return range(0)  # This is a named set.
