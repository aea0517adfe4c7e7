"""Find the base chains of nftables and iptables that drop packets. The format is in libnftables-json(5)."""

from __future__ import annotations

import json
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, NamedTuple

from vswitchctl.distribution import locate_program
from vswitchctl.drivers.netlink.nftables import has_any_table
from vswitchctl.drivers.through_host.table import TIMEOUT, list_ruleset
from vswitchctl.errors import ApplyError

VERSIONS_OF_FAMILY: Final = {"inet": (4, 6), "ip": (4,), "ip6": (6,)}

_LEGACY_EBTABLES: Final = ("ebtable_broute", "ebtable_filter", "ebtable_nat")
"""The modules of ebtables-legacy, from net/bridge/netfilter/Makefile of Linux."""


class Chain(NamedTuple):
    family: str
    table: str
    name: str

    @property
    def is_of_iptables(self) -> bool:
        return self.family != "inet" and self.table == "filter" and self.name in ("INPUT", "FORWARD")

    def __str__(self) -> str:
        return " ".join(self)


_Rules = dict[Chain, list[list[dict[str, Any]]]]
"""The statements of each rule of each chain."""


class DroppingChains(NamedTuple):
    """The chains that drop whatever they do not accept, and those that drop only some packets."""

    by_default: list[Chain]
    selectively: list[Chain]


def list_own_filters(version: int) -> list[str]:
    """Name what can drop the packets that the thread's namespace itself sends or receives."""
    filters = []
    if has_any_table():  # This saves a run of nft.
        families = ("inet", "ip", "arp") if version == 4 else ("inet", "ip6")
        found = find_dropping_chains("prerouting", "input", "output", "postrouting", families=families)
        filters = [f"chain {chain}" for chain in found.by_default + found.selectively]
    program = "ip" if version == 4 else "ip6"
    with suppress(FileNotFoundError):  # The module of iptables-legacy is not loaded.
        if "filter" in Path(f"/proc/thread-self/net/{program}_tables_names").read_text().split():
            filters.append(f"{program}tables-legacy")
    return filters


def find_dropping_chains(*hooks: str, families: Collection[str] = VERSIONS_OF_FAMILY) -> DroppingChains:
    """Return the hooks' chains that can drop packets. Skip the tables of vswitchctl and firewalld."""
    found = DroppingChains([], [])
    try:
        objects = list_ruleset()
    except ApplyError:  # nft is missing, or the caller is not root.
        return found
    rules = _group_rules(objects)
    for chain, policy in _list_base_chains(objects, hooks):
        if chain.family not in families or chain.table == "firewalld":
            continue
        drops = _find_drops(chain, rules, {})
        if policy == "drop" or True in drops:
            found.by_default.append(chain)
        elif drops:
            found.selectively.append(chain)
    return found


def _group_rules(objects: list[dict[str, Any]]) -> _Rules:
    rules: _Rules = defaultdict(list)
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        rules[Chain(rule["family"], rule["table"], rule["chain"])].append(rule["expr"])
    return rules


def _list_base_chains(objects: list[dict[str, Any]], hooks: Collection[str]) -> Iterator[tuple[Chain, str]]:
    """Yield each chain of the hooks with its policy."""
    for base in (entry["chain"] for entry in objects if "chain" in entry):
        if base.get("hook") in hooks:
            yield Chain(base["family"], base["table"], base["name"]), base.get("policy", "accept")


def has_legacy_ebtables() -> bool:
    """Check whether ebtables-legacy is in use, whose rules nft cannot list."""
    return any(Path("/sys/module", module).exists() for module in _LEGACY_EBTABLES)


def has_bridge_rules(port: str) -> bool:
    """Check whether a rule may apply to the frames that arrive at a bridge's port. Raises ApplyError."""
    objects = list_ruleset("bridge")
    rules = _group_rules(objects)
    for chain, policy in _list_base_chains(objects, ("prerouting", "input", "forward", "postrouting")):
        if policy == "drop":
            return True
        for statements in rules[chain]:
            if not any(_excludes_port(statement, port) for statement in statements):
                return True
    try:
        return any(_filters_by_port(line, port) for line in list_iptables_rules())
    except (OSError, subprocess.SubprocessError) as error:
        raise ApplyError(f"iptables-save failed: {error}") from error


def _filters_by_port(line: str, port: str) -> bool:
    """Check whether a rule with `physdev` (iptables-extensions(8)) may judge the packets from a port.

    Many hosts accept whatever is bridged. Their other rules decide on a packet that is routed instead.
    """
    if " -m physdev " not in line or line.endswith(" -m physdev --physdev-is-bridged -j ACCEPT"):
        return False
    named = re.search(r"(?<!!) --physdev-in (\S+)", line)
    return named is None or fnmatchcase(port, named[1].replace("+", "*"))


def _excludes_port(statement: dict[str, Any], port: str) -> bool:
    """Check whether a statement matches another port by name, as libvirt's network filters do."""
    match statement.get("match"):
        case {"op": "==", "left": {"meta": {"key": "iifname"}}, "right": str(name)}:
            is_set = name.startswith("@")
            return not is_set and not fnmatchcase(port, name)
    return False


def find_obstacles(device: str) -> list[str]:
    """Name the chains that drop forwarded IPv4 packets by default, unless a rule mentions the device."""
    try:
        of_iptables = list_iptables_rules()
        rules = json.dumps([entry for entry in list_ruleset() if "rule" in entry])
    except (ApplyError, OSError, subprocess.SubprocessError):
        return []  # The health check reports what the firewall drops.
    chains = {chain for chain in find_dropping_chains("forward").by_default if chain.family != "ip6"}
    if any(line.startswith(":FORWARD DROP") for line in of_iptables):  # nft cannot see the legacy backend.
        chains.add(Chain("ip", "filter", "FORWARD"))
    prefix, _, _ = device.partition("-")
    is_mentioned = re.search(rf"{device}|{prefix}-?[*+]", " ".join((rules, *of_iptables)))
    return [] if is_mentioned else sorted(map(str, chains))


def list_iptables_rules() -> list[str]:
    """Return the lines of iptables-save, or none if that program is not installed."""
    program = locate_program("iptables-save")
    if program is None:
        return []
    return subprocess.check_output([program], text=True, errors="replace", timeout=TIMEOUT).splitlines()


def _find_drops(chain: Chain, rules: _Rules, known: dict[Chain, set[bool]]) -> set[bool]:
    """Return for the rules that drop, in a chain and behind its jumps, whether they have no condition."""
    if chain in known:
        return known[chain]
    drops = known.setdefault(chain, set())
    for statements in rules[chain]:
        is_for_all = not any(_extension(one, "match") or "match" in one for one in statements)
        for statement in statements:
            jump = statement.get("jump") or statement.get("goto")
            if jump:
                behind = _find_drops(chain._replace(name=jump["target"]), rules, known)
                drops.update(is_for_all and one for one in behind)
            elif statement.keys() & {"drop", "reject"} or _extension(statement, "target") == "REJECT":
                drops.add(is_for_all)
            elif re.search(r"\b(drop|reject)\b", statement.get("text", "")):  # An anonymous chain.
                drops.add(False)
    return drops


def _extension(statement: dict[str, Any], kind: str) -> str:
    """Return the name of a match or a target of iptables, or '' for any other statement."""
    extension = statement.get("xt") or {}
    return str(extension.get("name")) if extension.get("type") == kind else ""
