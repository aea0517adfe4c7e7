"""VLAN interfaces: 'eth0.101' has the frames of 'eth0' with tag 101, and is an endpoint of its own. Pure.

The name says it, as Linux and routers write it. A virtual machine's is its NIC's MAC address and the tag.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping

TAGS = range(1, 4095)
"""IEEE 802.1Q 9.6: VID 0 is priority-tagged, 4095 reserved."""

_TAGGED = re.compile(r"(.+)\.(\d+)")


def base_of(name: str) -> str:
    """'eth0.101' -> 'eth0', the interface that has the tagged frames; '' for a name without a number."""
    found = _TAGGED.fullmatch(name)
    return found[1] if found else ""


def carrier_of(end: str) -> str:
    """'fw:eth0.101' -> 'fw:eth0', the end that has the tagged frames."""
    node, _, name = end.partition(":")
    return f"{node}:{base_of(name)}"


def tag_of(name: str) -> int:
    """'eth0.101' -> 101; 0 where the number is no VLAN tag."""
    digits = name.rpartition(".")[2]
    tag = int(digits) if digits.isascii() and digits.isdecimal() and len(digits) <= 4 else 0
    return tag if tag in TAGS and str(tag) == digits else 0


def nic_of(name: str) -> str:
    """The MAC address that names a virtual machine's NIC: of '52:54:00:aa:00:09.101' that before the tag."""
    return name.partition(".")[0]


def unlinked(
    interfaces: Mapping[str, Collection[str]], switches: Mapping[str, str], linked: Collection[str]
) -> Iterator[tuple[str, str]]:
    """(end, switch) of VLAN interfaces without a link of their own: the switch of the one with their frames.

    interfaces: node -> the names of its interfaces. switches: 'node:interface' -> what it is linked to.
    linked: ends that have a link. Such an interface is a device like any other, whatever its name.
    """
    for node, names in interfaces.items():
        for name in names:
            switch = switches.get(f"{node}:{base_of(name)}")
            if switch is not None and tag_of(name) and f"{node}:{name}" not in linked:
                yield f"{node}:{name}", switch
