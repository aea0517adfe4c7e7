"""Find the addresses to which other programs' rules in the host's firewall forward ports."""

from __future__ import annotations

import json
import re
import subprocess
from ipaddress import IPv4Address

from vswitchctl.distribution import locate_program
from vswitchctl.drivers.through_host.table import TIMEOUT, list_ruleset
from vswitchctl.errors import ApplyError


def list_dnat_targets() -> set[IPv4Address]:
    """Return the targets of the DNAT rules, except those in named maps. Raises ApplyError."""
    # nft does not show the arguments of an iptables target.
    texts = re.findall(r"--to-destination (\S+)", read_iptables())
    for entry in list_ruleset():
        statements = entry.get("rule", {}).get("expr", ())
        texts += [json.dumps(statement["dnat"]) for statement in statements if "dnat" in statement]
    return set(map(IPv4Address, re.findall(r"\d+\.\d+\.\d+\.\d+", " ".join(texts))))


def read_iptables() -> str:
    """Return the output of iptables-save, or '' if it is not installed. Raises ApplyError."""
    program = locate_program("iptables-save")
    if program is None:
        return ""
    try:
        return subprocess.check_output([program], text=True, errors="replace", timeout=TIMEOUT)
    except subprocess.SubprocessError as error:
        raise ApplyError(str(error)) from error
