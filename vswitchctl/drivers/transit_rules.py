"""Find the firewall chains in which the host's owner filters, marks or translates forwarded packets.

A rule can select a VM through a set, a mark or a device pattern, so its conditions are not interpreted.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from vswitchctl.drivers.firewall_chains import Chain, list_iptables_rules
from vswitchctl.drivers.through_host.table import list_ruleset
from vswitchctl.errors import ApplyError

_LOCAL_HOOKS: Final = ("input", "output")
_LINK_FAMILIES: Final = ("bridge", "netdev")

_LIBVIRT_CHAIN: Final = r"LIBVIRT_(FW[IOX]|PRT)|libvirt-\S+"
_TRANSIT_LINE: Final = re.compile(r"(?:-A |:)(PREROUTING|FORWARD|POSTROUTING|LIBVIRT_FW[IOX]) ")
_HARMLESS_LINE: Final = re.compile(
    rf"^:\S+ (ACCEPT|-) | -j (ACCEPT|{_LIBVIRT_CHAIN})$|^-A LIBVIRT_\w+ -[io] \S+ -j REJECT"
)
"""A line of iptables-save that only accepts, or that libvirt has written."""


class TransitChains(NamedTuple):
    """The chains that see routed IPv4 packets, and those that see the frames of a bridge or a device."""

    routed: list[str]
    bridged: list[str]
    problem: str = ""
    """Why the firewall cannot be read."""


def find_transit_chains() -> TransitChains:
    """Return the chains that do more than accept, except libvirt's and vswitchctl's."""
    try:
        chains = sorted({*_nftables_chains(), *_iptables_chains()})
    except (ApplyError, OSError, subprocess.SubprocessError) as error:
        return TransitChains([], [], str(error))
    routed = [chain for chain in chains if chain.family in ("ip", "inet")]
    return TransitChains(
        routed=[str(chain) for chain in routed if chain.table != "nat"],
        bridged=[str(chain) for chain in chains if chain.family in _LINK_FAMILIES],
    )


def _nftables_chains() -> Iterator[Chain]:
    objects = list_ruleset()
    acting = set()
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        if not all(map(_is_harmless, rule["expr"])):
            acting.add(Chain(rule["family"], rule["table"], rule["chain"]))
    for base in (entry["chain"] for entry in objects if "chain" in entry):
        chain = Chain(base["family"], base["table"], base["name"])
        # libvirt has no chain before the routing, where people add their port forwards.
        is_libvirts = chain.table.startswith("libvirt") and base.get("hook") != "prerouting"
        if "hook" not in base or is_libvirts:
            continue
        if base["hook"] in _LOCAL_HOOKS and chain.family not in _LINK_FAMILIES:
            continue
        if chain in acting or base.get("policy") == "drop":
            yield chain


def _is_harmless(statement: dict[str, Any]) -> bool:
    if "jump" in statement:
        return re.fullmatch(_LIBVIRT_CHAIN, statement["jump"]["target"]) is not None
    if "xt" in statement:
        extension = statement["xt"] or {}
        return extension.get("type") == "match"
    return statement.keys() <= {"match", "counter", "accept"}


def _iptables_chains() -> Iterator[Chain]:
    """Cover the legacy backend, which nft cannot see, and the rules that were added to libvirt's chains."""
    table = ""
    for line in list_iptables_rules():
        if line.startswith("*"):
            table = line.removeprefix("*")
        transit = _TRANSIT_LINE.match(line)
        if transit and not _HARMLESS_LINE.search(line):
            yield Chain("ip", table, transit[1])
