"""Find the base chains of nftables and iptables that drop packets. The format is in libnftables-json(5)."""

import json
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from textwrap import shorten
from typing import Any, Final, NamedTuple

from vswitchctl.distribution import locate_program
from vswitchctl.drivers.netlink.nftables import has_any_table
from vswitchctl.drivers.through_host.table import TIMEOUT, list_ruleset
from vswitchctl.errors import ApplyError

VERSIONS_OF_FAMILY: Final = {"inet": (4, 6), "ip": (4,), "ip6": (6,)}

_COMMENT: Final = re.compile(r' -m comment --comment ("(\\.|[^"\\])*"|\S+)')
"""iptables-save quotes a comment unless it is a single word (xtables_save_string in libxtables/xtables.c)."""


class Chain(NamedTuple):
    family: str
    table: str
    name: str

    @property
    def is_of_iptables(self) -> bool:
        return self.family != "inet" and self.table == "filter" and self.name in ("INPUT", "FORWARD")

    def sees_any(self, versions: Collection[int]) -> bool:
        """Check whether the chain sees the routed packets of one of the IP versions."""
        return any(version in versions for version in VERSIONS_OF_FAMILY.get(self.family, ()))

    def __str__(self) -> str:
        return " ".join(self)


class Rule(NamedTuple):
    """A rule in the words of `program`, such as nft or iptables-legacy. A chain's policy has no text."""

    chain: Chain
    text: str
    program: str = "nft"

    def __str__(self) -> str:
        subject = f"the rule '{shorten(self.text, 120)}' in" if self.text else "the policy of"
        backend = f" of {self.program}" if self.program.endswith("-legacy") else ""
        return f"{subject} chain {self.chain}{backend}"


class BaseChain(NamedTuple):
    chain: Chain
    hook: str
    policy: str


class Jump(NamedTuple):
    """A rule that leads to another chain. `may_match` is false if it excludes the packets in question."""

    source: Chain
    target: Chain
    may_match: bool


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
    rules = group_rules(objects)
    for chain, _, policy in list_base_chains(objects, hooks):
        if chain.family not in families or chain.table == "firewalld":
            continue
        drops = _find_drops(chain, rules, {})
        if policy == "drop" or True in drops:
            found.by_default.append(chain)
        elif drops:
            found.selectively.append(chain)
    return found


def group_rules(objects: list[dict[str, Any]]) -> _Rules:
    rules: _Rules = defaultdict(list)
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        rules[Chain(rule["family"], rule["table"], rule["chain"])].append(rule["expr"])
    return rules


def list_base_chains(objects: list[dict[str, Any]], hooks: Collection[str]) -> Iterator[BaseChain]:
    for base in (entry["chain"] for entry in objects if "chain" in entry):
        if base.get("hook") in hooks:
            chain = Chain(base["family"], base["table"], base["name"])
            yield BaseChain(chain, base["hook"], base.get("policy", "accept"))


def list_targets(chain: Chain, statement: dict[str, Any]) -> list[Chain]:
    """Return the chains to which a statement of a chain jumps. A verdict map can have several."""
    names = re.findall(r'"(?:jump|goto)": {"target": "([^"]+)"', json.dumps(statement))
    return [chain._replace(name=name) for name in names]


def find_unreached(jumps: Collection[Jump]) -> set[Chain]:
    """Return the chains to which rules jump, but none for the packets in question."""
    unreached = {jump.target for jump in jumps}
    while True:
        reached = {jump.target for jump in jumps if jump.may_match and jump.source not in unreached}
        if reached.isdisjoint(unreached):
            return unreached
        unreached -= reached


def list_iptables_rules(family: str = "ip") -> Iterator[tuple[Chain, str]]:
    """Yield each rule and policy of iptables or ip6tables, in both backends. Raises ApplyError."""
    paths = (locate_program(f"{family}tables{backend}-save") for backend in ("", "-nft", "-legacy"))
    programs = {Path(path).resolve(): path for path in paths if path}  # The first links to one of the others.
    printed = "".join(map(_save_rules, programs.values()))
    table = ""
    for line in printed.splitlines():
        if line.startswith("*"):
            table = line.removeprefix("*")
        elif in_chain := re.match(r"(?:-A |:)(\S+)", line):
            yield Chain(family, table, in_chain[1]), _COMMENT.sub("", line)


def _save_rules(program: str) -> str:
    try:
        saved = subprocess.run(
            [program], capture_output=True, text=True, errors="replace", timeout=TIMEOUT, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ApplyError(f"{program} failed: {error}") from error
    if saved.returncode:
        reason = " ".join(saved.stderr.split()) or f"exit code {saved.returncode}"
        raise ApplyError(f"{program} failed: {reason}")
    return saved.stdout


def _find_drops(chain: Chain, rules: _Rules, known: dict[Chain, set[bool]]) -> set[bool]:
    """Return for the rules that drop, in a chain and behind its jumps, whether they have no condition."""
    if chain in known:
        return known[chain]
    drops = known.setdefault(chain, set())
    for statements in rules[chain]:
        is_for_all = not any(_extension(one, "match") or one.keys() & {"match", "vmap"} for one in statements)
        for statement in statements:
            for target in list_targets(chain, statement):
                behind = _find_drops(target, rules, known)
                drops.update(is_for_all and one for one in behind)
            if statement.keys() & {"drop", "reject"} or _extension(statement, "target") == "REJECT":
                drops.add(is_for_all)
            elif _may_contain_drop(statement):
                drops.add(False)
    return drops


def _may_contain_drop(statement: dict[str, Any]) -> bool:
    """Check an anonymous chain or a verdict map. The elements of a named map are not listed."""
    if "vmap" in statement:
        verdicts = statement["vmap"]["data"]
        return isinstance(verdicts, str) or '{"drop": null}' in json.dumps(verdicts)
    return re.search(r"\b(drop|reject)\b", statement.get("text", "")) is not None


def _extension(statement: dict[str, Any], kind: str) -> str:
    """Return the name of a match or a target of iptables, or '' for any other statement."""
    extension = statement.get("xt") or {}
    return str(extension.get("name")) if extension.get("type") == kind else ""
