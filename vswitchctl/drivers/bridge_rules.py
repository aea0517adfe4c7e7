"""Find the firewall rules that depend on a Linux bridge's ports: ebtables, nftables and `physdev`."""

import json
import re
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, NamedTuple

from vswitchctl.drivers.firewall_chains import (
    Chain,
    Jump,
    find_unreached,
    group_rules,
    list_base_chains,
    list_iptables_rules,
)
from vswitchctl.drivers.through_host.table import list_hooked_devices, list_ruleset

_LEGACY_EBTABLES: Final = ("ebtable_broute", "ebtable_filter", "ebtable_nat")
"""The modules of ebtables-legacy, from net/bridge/netfilter/Makefile of Linux."""

_PORT_KEYS: Final = frozenset(("iifname", "oifname", "iif", "oif"))


class NamedPort(NamedTuple):
    """A name, or a pattern with '*', by which a rule of a chain selects ports."""

    chain: Chain
    pattern: str


def has_legacy_ebtables() -> bool:
    """Check whether ebtables-legacy is in use, whose rules nft cannot list."""
    return any(Path("/sys/module", module).exists() for module in _LEGACY_EBTABLES)


def find_bridge_rule(port: str) -> Chain | None:
    """Return a chain whose rules may apply to the frames that arrive at a port. Raises ApplyError."""
    objects = list_ruleset("bridge")
    rules = group_rules(objects)
    for chain, _, policy in list_base_chains(objects, ("prerouting", "input", "forward", "postrouting")):
        if policy == "drop":
            return chain
        for statements in rules[chain]:
            # libvirt's network filters name another port.
            if not any(_excludes_device(statement, port, "iifname") for statement in statements):
                return chain
    return next((chain for chain, line in list_iptables_rules() if _filters_by_port(line, port)), None)


def _filters_by_port(line: str, port: str) -> bool:
    """Check whether a rule with `physdev` (iptables-extensions(8)) may judge the packets from a port.

    Many hosts accept whatever is bridged. Their other rules decide on a packet that is routed instead.
    """
    if " -m physdev " not in line or line.endswith(" -m physdev --physdev-is-bridged -j ACCEPT"):
        return False
    named = re.search(r"(?<!!) --physdev-in (\S+)", line)
    return named is None or fnmatchcase(port, named[1].replace("+", "*"))


def _excludes_device(statement: dict[str, Any], device: str, *keys: str) -> bool:
    """Check whether a statement demands another device for one of the meta keys."""
    match statement.get("match"):
        case {"op": "==", "left": {"meta": {"key": key}}, "right": str(name)} if key in keys:
            is_set = name.startswith("@")
            return not is_set and not fnmatchcase(device, name)
    return False


def find_rule_for_ports(bridge: str, ports: Collection[str]) -> NamedPort | None:
    """Return a rule that selects one of a bridge's ports by its name. Raises ApplyError."""
    return next(list_rules_for_ports(bridge, ports), None)


def list_rules_for_ports(bridge: str, ports: Collection[str]) -> Iterator[NamedPort]:
    for named in (*_list_nftables_ports(bridge), *_list_physdev_ports(bridge), *_list_hooked_ports()):
        if any(fnmatchcase(port, named.pattern) for port in ports):
            yield named


def _list_nftables_ports(bridge: str) -> Iterator[NamedPort]:
    """Yield every word of a rule that looks at the port, because sets and maps have many shapes."""
    objects = list_ruleset("bridge", with_elements=True)
    elements = {}
    for entry in objects:
        if named := entry.get("set") or entry.get("map"):
            elements[named["table"], f"@{named['name']}"] = named.get("elem")
    for chain, rules in group_rules(objects).items():
        for statements in rules:
            words = _list_words([one for one in statements if "log" not in one])
            is_elsewhere = any(_excludes_device(one, bridge, "ibrname", "obrname") for one in statements)
            if is_elsewhere or _PORT_KEYS.isdisjoint(words):
                continue
            words += _list_words([elements.get((chain.table, word)) for word in words])
            yield from (NamedPort(chain, word) for word in words)


def _list_hooked_ports() -> Iterator[NamedPort]:
    for chain, _, _ in list_base_chains(list_ruleset(), ("ingress", "egress")):
        for device in list_hooked_devices(*chain):
            yield NamedPort(chain, device)


def _list_words(data: object) -> list[str]:
    text = re.sub(r"\\[nt]", " ", json.dumps(data))  # An anonymous chain is text with several lines.
    return re.findall(r"[\w.*@-]+", text)


def _list_physdev_ports(bridge: str) -> Iterator[NamedPort]:
    rules = [*list_iptables_rules("ip"), *list_iptables_rules("ip6")]
    for direction, option in (("in", "-i"), ("out", "-o")):
        jumps = []
        named = []
        for chain, line in rules:
            device = re.search(rf"(?<!!) {option} (\S+)", line)
            may_match = device is None or fnmatchcase(bridge, device[1].replace("+", "*"))
            if target := re.search(r" -[jg] (\S+)", line):
                jumps.append(Jump(chain, chain._replace(name=target[1]), may_match))
            port = re.search(rf" --physdev-{direction} (\S+)", line)
            if port and may_match:
                named.append(NamedPort(chain, port[1].replace("+", "*")))
        unreached = find_unreached(jumps)
        yield from (port for port in named if port.chain not in unreached)
