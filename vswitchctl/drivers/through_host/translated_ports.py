"""List what the host's firewall already forwards, and where to. The format is in libnftables-json(5)."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from subprocess import SubprocessError
from typing import Any, NamedTuple

from vswitchctl.drivers.firewall_chains import Chain, list_iptables_rules
from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.drivers.through_host.table import list_ruleset
from vswitchctl.errors import ApplyError

_Conditions = dict[str, list[Any]]
"""The values that a rule demands for each field, as in {'tcp dport': [80, 443]}."""


class TranslatedPorts(NamedTuple):
    protocol: str
    ports: range
    chain: Chain


class _Rule(NamedTuple):
    chain: Chain
    wanted: _Conditions
    target: str
    """The text that has the new destination, or '' if the rule leads to the host itself."""


def list_translated_ports(
    addresses: Collection[Address], devices: Collection[str]
) -> Iterator[TranslatedPorts]:
    """Yield the ports whose destination a foreign rule changes, if they arrive at an address by a device."""
    for chain, wanted, _ in _list_rules(devices):
        if not any(_has(value, addresses) for value in wanted.get("ip daddr", ["0.0.0.0/0"])):
            continue
        for protocol in ("tcp", "udp"):
            for value in wanted.get(f"{protocol} dport", ()):
                yield TranslatedPorts(protocol, _read_ports(value), chain)


def translates_into(subnet: IPv4Network | IPv6Network, device: str) -> bool:
    """Check whether a DNAT rule may lead from a device into a subnet. A named map begins with '@'."""
    for rule in _list_rules([device]):
        targets = re.findall(r"\d+\.\d+\.\d+\.\d+", rule.target)
        if "@" in rule.target or any(ip_address(target) in subnet for target in targets):
            return True
    return False


def _list_rules(devices: Collection[str]) -> Iterator[_Rule]:
    """Yield the rules that change the destination of packets from one of the devices."""
    try:
        rules = [*_list_nftables_rules(), *_list_iptables_rules()]
    except (ApplyError, OSError, SubprocessError):  # An unreadable firewall must not block every forward.
        return
    for rule in rules:
        names = rule.wanted.get("iifname") or rule.wanted.get("iif") or ["*"]
        if any(fnmatchcase(device, str(name)) for device in devices for name in names):
            yield rule


def _list_nftables_rules() -> Iterator[_Rule]:
    objects = list_ruleset()
    chains = [entry["chain"] for entry in objects if "chain" in entry]
    outgoing = {
        Chain(one["family"], one["table"], one["name"]) for one in chains if one.get("hook") == "output"
    }
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        chain = Chain(rule["family"], rule["table"], rule["chain"])
        if chain in outgoing or chain.family == "ip6":
            continue
        for statement in rule["expr"]:
            if statement.keys() & {"dnat", "redirect"}:
                target = json.dumps(statement["dnat"]) if "dnat" in statement else ""
                yield _Rule(chain, _read_conditions(rule["expr"]), target)


def _list_iptables_rules() -> Iterator[_Rule]:
    """Read these from iptables-save, because nft shows neither multiport's ports nor the legacy backend."""
    for line in list_iptables_rules():
        options = dict(re.findall(r"(?<!! )(?<!\S)-(-dport|-to-destination|[Adijp])s? (\S+)", line))
        if options.get("j") in ("DNAT", "REDIRECT") and options["A"] != "OUTPUT":
            spans = re.findall(r"(\d+):?(\d*)", options.get("-dport", ""))
            ports = [{"range": (int(first), int(last or first))} for first, last in spans]
            conditions: _Conditions = {
                "iifname": [options.get("i", "+").replace("+", "*")],
                "ip daddr": [options.get("d", "0.0.0.0/0")],
                f"{options.get('p')} dport": ports,
            }
            yield _Rule(Chain("ip", "nat", options["A"]), conditions, options.get("-to-destination", ""))


def _read_conditions(statements: list[dict[str, Any]]) -> _Conditions:
    conditions = {}
    for match in (statement["match"] for statement in statements if "match" in statement):
        field = match["left"].get("payload") or match["left"].get("meta")
        value = match["right"]
        if field and match["op"] == "==":
            is_set = isinstance(value, dict) and "set" in value
            conditions[" ".join(map(str, field.values()))] = value["set"] if is_set else [value]
    return conditions


def _has(value: Any, addresses: Collection[Address]) -> bool:
    """Check whether an address or a prefix has one of the addresses. A named set begins with '@'."""
    if isinstance(value, dict):
        value = "{addr}/{len}".format_map(value["prefix"]) if "prefix" in value else "@"
    return not value.startswith("@") and any(address in ip_network(value) for address in addresses)


def _read_ports(value: Any) -> range:
    if isinstance(value, int):
        return range(value, value + 1)
    if isinstance(value, dict) and "range" in value:
        first, last = value["range"]
        return range(first, last + 1)
    return range(0)  # This is a named set.
