"""Save the rules of all other programs as text. The functions raise ApplyError or OSError."""

import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final, NamedTuple

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP
from pyroute2.netlink.nfnetlink import nftsocket as nft

from vswitchctl.distribution import locate_program
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import attribute
from vswitchctl.drivers.netlink.nftables import NFGENMSG_SIZE, has_any_table, read_generation, request
from vswitchctl.drivers.netlink.nftables_copy import NFTA_EXPR_NAME, TABLE
from vswitchctl.drivers.netlink.parse import attributes
from vswitchctl.drivers.through_host.table import TIMEOUT
from vswitchctl.errors import ApplyError

OWN_TABLES: Final = "vswitchctl"
"""The names of our own tables begin with this."""

FAMILIES: Final = {1: "inet", 2: "ip", 5: "netdev", 7: "bridge", 10: "ip6"}
"""The families that can see an IP packet, by their numbers in linux/netfilter.h."""

_PROGRAMS: Final = {"ip": "iptables", "ip6": "ip6tables", "bridge": "ebtables"}
_IPSET_MODULE: Final = Path("/sys/module/ip_set")

_HOST_FLAGS: Final = re.compile(r"^\t\t?flags (owner|persist|offload)\S*$", re.MULTILINE)
"""An owned table would end with the nft that loads it, and a stand-in has no hardware for offloading."""


class Part(NamedTuple):
    """Rules in the words of `program`, which is nft, ipset, or a name such as iptables-legacy."""

    program: str
    family: str
    text: str

    def load(self) -> None:
        """Load the rules into the namespace of the calling thread."""
        if self.program == "nft":
            run("nft", "-f", "-", text=self.text)
        elif self.program == "ipset":
            run("ipset", "restore", text=self.text)
        else:
            run(f"{self.program}-restore", text=self.text)


def run(program: str, *arguments: str, text: str = "") -> str:
    """Return the output of a firewall's program."""
    path = locate_program(program)
    if path is None:
        raise ApplyError(f"the program '{program}' is not installed")
    # iptables-legacy locks one file for all namespaces, which would make the host's own commands fail.
    environment = {**os.environ, "XTABLES_LOCKFILE": "/proc/self/ns/net"}
    try:
        result = subprocess.run(
            [path, *arguments],
            input=text,
            capture_output=True,
            encoding="utf-8",
            errors="surrogateescape",
            env=environment,
            timeout=TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise ApplyError(f"{program} did not finish within {TIMEOUT:.0f} seconds") from error
    if result.returncode:
        reason, _, _ = result.stderr.strip().partition("\n")
        raise ApplyError(f"{program} failed: {printable(reason)}")
    return result.stdout


def printable(text: str) -> str:
    """Replace the bytes that are not UTF-8, which a rule's comment may have."""
    return text.encode(errors="replace").decode()


def read_version(*, with_ipsets: bool = False) -> bytes:
    """Return a value that changes with the rules. This runs no program unless iptables-legacy is in use."""
    digest = blake2b()
    with suppress(OSError):  # The kernel has no nftables.
        digest.update(read_generation())
    parts = [*_save_legacy("ip"), *_save_legacy("ip6")]
    if with_ipsets and _IPSET_MODULE.exists() and locate_program("ipset"):
        parts.append(_save_ipsets())
    for part in parts:
        digest.update(part.text.encode(errors="surrogateescape"))
    return digest.digest()


def save_rules(version: int) -> list[Part]:
    """Return the rules that can see the packets of an IP version, in the order in which they must load."""
    family, other = ("ip", "ip6") if version == 4 else ("ip6", "ip")
    parts = list(_save_legacy(family))
    for table in _list_tables():
        if table.family != other:
            parts.append(_save_with_iptables(table) or _save_with_nft(table))
    if any(part.program != "nft" and re.search(" -m set | -j SET ", part.text) for part in parts):
        parts.insert(0, _save_ipsets())
    return parts


def save_iptables(version: int) -> list[Part]:
    """Return only the rules that iptables or ip6tables must read."""
    family = "ip" if version == 4 else "ip6"
    tables = (table for table in _list_tables() if table.family == family)
    return [*_save_legacy(family), *filter(None, map(_save_with_iptables, tables))]


def _save_ipsets() -> Part:
    return Part("ipset", "", run("ipset", "save"))


def has_rules() -> bool:
    """Check whether any table exists, without running a program."""
    return has_any_table() or _has_legacy_tables("ip") or _has_legacy_tables("ip6")


def _has_legacy_tables(family: str) -> bool:
    with suppress(FileNotFoundError, PermissionError):  # The module is not loaded, or the caller is not root.
        return bool(Path(f"/proc/thread-self/net/{family}_tables_names").read_text())
    return False


def _save_legacy(family: str) -> Iterator[Part]:
    if _has_legacy_tables(family):
        program = f"{_PROGRAMS[family]}-legacy"
        yield Part(program, family, _without_state(run(f"{program}-save")))


def _without_state(saved: str) -> str:
    """Remove the dates and the counters of the policies from the output of iptables-save."""
    lines = (line for line in saved.split("\n") if not line.startswith("#"))
    return re.sub(r"(?m)^(:\S+ \S+) \[\d+:\d+\]$", r"\1 [0:0]", "\n".join(lines))


class _Table(NamedTuple):
    family: str
    name: str
    needs_iptables: bool


def _list_tables() -> Iterator[_Table]:
    if not has_any_table():
        return
    rules = defaultdict[tuple[int, bytes], list[bytes]](list)
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        tables = channel.dump_by(request(nft.nft_table_msg, 0, nft.NFT_MSG_GETTABLE, NLM_F_DUMP))
        for body in channel.stream(request(nft.nft_rule_msg, 0, nft.NFT_MSG_GETRULE, NLM_F_DUMP), "rules"):
            rules[_identify_table(body)].append(body)
    for number, packed_name in map(_identify_table, tables):
        name = os.fsdecode(packed_name.rstrip(b"\0"))
        if number in FAMILIES and not name.startswith(OWN_TABLES):
            yield _Table(FAMILIES[number], name, _needs_iptables(rules[number, packed_name]))


def _identify_table(body: bytes) -> tuple[int, bytes]:
    return body[0], attributes(body, NFGENMSG_SIZE)[TABLE]


def _needs_iptables(rules: list[bytes]) -> bool:
    """Check whether some rules use extensions of iptables, and none is visibly from nft.

    iptables gives each rule a counter and uses no sets. It may misread other rules without an error.
    """

    def count_users(expression: bytes) -> int:
        name = attribute(NFTA_EXPR_NAME, expression + b"\0")
        return sum(name in rule for rule in rules)

    has_extensions = count_users(b"match") + count_users(b"target") > 0
    return has_extensions and count_users(b"counter") == len(rules) and not count_users(b"lookup")


def _save_with_iptables(table: _Table) -> Part | None:
    """Prefer iptables for its own tables, because nft can translate only some of its extensions."""
    if table.needs_iptables and table.family in _PROGRAMS:
        program = f"{_PROGRAMS[table.family]}-nft"
        with suppress(ApplyError):  # The table also has rules that only nft can read.
            saved = _without_state(run(f"{program}-save", "-t", table.name))
            if saved.startswith(f"*{table.name}\n"):
                return Part(program, table.family, saved)
    return None


def _save_with_nft(table: _Table) -> Part:
    listed = run("nft", "--stateless", "list", "table", table.family, table.name)
    return Part("nft", table.family, join_anonymous_chains(_HOST_FLAGS.sub("", listed)))


def join_anonymous_chains(listed: str) -> str:
    """Put each rule of nft on one line, also if it jumps to a chain without a name."""

    def join(chain: re.Match[str]) -> str:
        return re.sub(r"\n\t+", "; ", chain[0]).replace("{;", "{")

    return re.sub(r"(?ms)(?<=jump |goto )\{\n.*?^\t\t\}", join, listed)
