"""Find the firewall chains in which the host's owner filters, marks or translates forwarded packets.

A rule can select a VM through a set, a mark or a device pattern, so its conditions are not interpreted.
"""

import re
from collections.abc import Collection, Iterator
from typing import Any, Final

from vswitchctl.drivers.firewall_chains import Chain, group_rules, list_base_chains, list_iptables_rules
from vswitchctl.drivers.through_host.table import list_ruleset

_TRANSIT_HOOKS: Final = ("ingress", "prerouting", "forward", "postrouting", "egress")
_LOCAL_HOOKS: Final = ("input", "output")
_LINK_FAMILIES: Final = ("bridge", "netdev")

_LIBVIRT_CHAIN: Final = r"LIBVIRT_(FW[IOX]|PRT)|libvirt-\S+"
_TRANSIT_CHAIN: Final = re.compile(r"PREROUTING|FORWARD|POSTROUTING|LIBVIRT_FW[IOX]")
_HARMLESS_LINE: Final = re.compile(
    rf"^:\S+ (ACCEPT|-) | -j (ACCEPT|{_LIBVIRT_CHAIN})$|^-A LIBVIRT_\w+ -[io] \S+ -j REJECT"
)
"""A line of iptables-save that only accepts, or that libvirt has written."""


def find_transit_chains(versions: Collection[int]) -> list[str]:
    """Name the chains that do more than accept, except libvirt's and vswitchctl's. Raises ApplyError.

    The chains see either the routed packets of one of the IP versions, or the frames of a bridge or a device.
    """
    chains = sorted({*_nftables_chains(), *_iptables_chains()})
    bridged = [chain for chain in chains if chain.family in _LINK_FAMILIES]
    routed = [chain for chain in chains if chain.sees_any(versions) and chain.table != "nat"]
    return [str(chain) for chain in (*bridged, *routed)]


def _nftables_chains() -> Iterator[Chain]:
    objects = list_ruleset()
    rules = group_rules(objects)
    for chain, hook, policy in list_base_chains(objects, (*_TRANSIT_HOOKS, *_LOCAL_HOOKS)):
        # libvirt has no chain before the routing, where people add their port forwards.
        if chain.table.startswith("libvirt") and hook != "prerouting":
            continue
        if hook in _LOCAL_HOOKS and chain.family not in _LINK_FAMILIES:
            continue
        acts = any(not _is_harmless(statement) for rule in rules[chain] for statement in rule)
        if acts or policy == "drop":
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
    for chain, line in (*list_iptables_rules("ip"), *list_iptables_rules("ip6")):
        if _TRANSIT_CHAIN.fullmatch(chain.name) and not _HARMLESS_LINE.search(line):
            yield chain
