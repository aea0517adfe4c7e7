"""Parse the names of VLAN interfaces. As on Linux, 'eth0.101' means VLAN 101 on 'eth0'.

For a VM, the part before the dot is the MAC address of the NIC.
"""

import re
from collections.abc import Collection, Iterator, Mapping

from vswitchctl.model.identifiers import split_end

TAGS = range(1, 4095)
"""The range of usable VLAN IDs. ID 0 marks priority tags, and 4095 is reserved (IEEE 802.1Q 9.6)."""

_TAGGED = re.compile(r"(?P<parent>.+)\.(\d+)")


def base_of(name: str) -> str:
    """Return the parent of a VLAN interface ('eth0' for 'eth0.101'), or '' for any other interface."""
    match = _TAGGED.fullmatch(name)
    return match["parent"] if match else ""


def carrier_of(end: str) -> str:
    """Return the full name of a VLAN interface's parent, such as 'fw:eth0' for 'fw:eth0.101'."""
    node, interface = split_end(end)
    return f"{node}:{base_of(interface)}"


def tag_of(name: str) -> int:
    """Return the VLAN ID in a name such as 'eth0.101', or 0 if the name ends in no valid VLAN ID."""
    digits = name.rpartition(".")[2]
    if not (digits.isascii() and digits.isdecimal() and len(digits) <= 4):
        return 0
    if digits.startswith("0"):  # Each VLAN ID has only one spelling.
        return 0
    tag = int(digits)
    return tag if tag in TAGS else 0


def nic_of(name: str) -> str:
    """Strip the VLAN suffix, such as '.101', from a VM's interface name to get the MAC address."""
    return name.partition(".")[0]


def unlinked(
    interfaces: Mapping[str, Collection[str]], switches: Mapping[str, str], linked: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yield the missing link of each VLAN interface, as (interface, bridge).

    For example, if 'fw:eth0' is linked to 'br-a', then 'fw:eth0.101' needs a link to 'br-a' too. An interface
    that has its own link is an ordinary device, and is skipped.

    - `interfaces` maps each node to its interface names.
    - `switches` maps each interface to its bridge.
    - `linked` contains the interfaces that already have a link.
    """
    for node, names in interfaces.items():
        for name in names:
            switch = switches.get(f"{node}:{base_of(name)}")
            if switch is not None and tag_of(name) and f"{node}:{name}" not in linked:
                yield f"{node}:{name}", switch
