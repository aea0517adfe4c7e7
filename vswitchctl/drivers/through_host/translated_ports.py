"""List what the host's firewall already forwards, and where to. The format is in libnftables-json(5)."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network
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


def list_translated_ports(
    addresses: Collection[Address], devices: Collection[str]
) -> Iterator[TranslatedPorts]:
    """Yield the ports whose destination a foreign rule changes, if they arrive at an address by a device."""
    try:
        rules = [*_list_nftables_rules(), *_list_iptables_rules()]
    except (ApplyError, OSError, SubprocessError):  # An unreadable firewall must not block every forward.
        return
    for chain, wanted in rules:
        names = wanted.get("iifname") or wanted.get("iif") or ["*"]
        if not any(fnmatchcase(device, str(name)) for device in devices for name in names):
            continue
        if not any(_has(value, addresses) for value in wanted.get("ip daddr", ["0.0.0.0/0"])):
            continue
        for protocol in ("tcp", "udp"):
            for value in wanted.get(f"{protocol} dport", ()):
                yield TranslatedPorts(protocol, _read_ports(value), chain)


def list_translation_targets() -> list[Address]:
    """Return the IPv4 addresses that the DNAT rules name as their targets, or none if that is unknown."""
    try:
        rules = [entry["rule"] for entry in list_ruleset() if "rule" in entry]
        targets = re.findall(r"--to-destination (\S+)", "\n".join(list_iptables_rules()))
    except (ApplyError, OSError, SubprocessError):
        return []
    for rule in rules:
        targets += [json.dumps(statement["dnat"]) for statement in rule["expr"] if "dnat" in statement]
    return [ip_address(text) for text in re.findall(r"\d+\.\d+\.\d+\.\d+", " ".join(targets))]


def _list_nftables_rules() -> Iterator[tuple[Chain, _Conditions]]:
    objects = list_ruleset()
    chains = [entry["chain"] for entry in objects if "chain" in entry]
    outgoing = {
        Chain(one["family"], one["table"], one["name"]) for one in chains if one.get("hook") == "output"
    }
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        chain = Chain(rule["family"], rule["table"], rule["chain"])
        translates = any(statement.keys() & {"dnat", "redirect"} for statement in rule["expr"])
        if translates and chain not in outgoing and chain.family != "ip6":
            yield chain, _read_conditions(rule["expr"])


def _list_iptables_rules() -> Iterator[tuple[Chain, _Conditions]]:
    """Read these from iptables-save, because nft shows neither multiport's ports nor the legacy backend."""
    for line in list_iptables_rules():
        options = dict(re.findall(r"(?<!! )(?<!\S)-(-dport|[Adijp])s? (\S+)", line))
        if options.get("j") in ("DNAT", "REDIRECT") and options["A"] != "OUTPUT":
            spans = re.findall(r"(\d+):?(\d*)", options.get("-dport", ""))
            ports = [{"range": (int(first), int(last or first))} for first, last in spans]
            conditions: _Conditions = {
                "iifname": [options.get("i", "+").replace("+", "*")],
                "ip daddr": [options.get("d", "0.0.0.0/0")],
                f"{options.get('p')} dport": ports,
            }
            yield Chain("ip", "nat", options["A"]), conditions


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
