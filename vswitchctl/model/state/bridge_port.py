"""libvirt's settings of a Linux bridge's port (isolation, VLANs), as text that fits a device's alias. Pure.

The kernel drops them when the port leaves the bridge. 'isolated vlans=42:pu,43' is a port that is isolated,
with VLAN 42 for frames without a tag, both ways, and VLAN 43 tagged.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

ISOLATED: Final = "isolated"
_VLANS: Final = "vlans="
_VLAN = re.compile(r"(\d{1,4})(?::(p?u?))?")


class PortVlan(NamedTuple):
    """pvid: incoming frames without a tag belong to it. untagged: its frames go out without one."""

    vid: int
    pvid: bool = False
    untagged: bool = False


def port_words(vlans: Iterable[PortVlan], *, isolated: bool) -> str:
    """The settings as text; '' for a port with the kernel's defaults."""
    listed = ",".join(f"{vlan.vid}{_flags(vlan)}" for vlan in vlans)
    return " ".join(filter(None, (ISOLATED if isolated else "", f"{_VLANS}{listed}" if listed else "")))


def _flags(vlan: PortVlan) -> str:
    flags = "p" * vlan.pvid + "u" * vlan.untagged
    return f":{flags}" if flags else ""


def port_vlans(words: str) -> Iterator[PortVlan]:
    """Parse the VLANs that `port_words` wrote."""
    for word in words.split():
        for text in word.removeprefix(_VLANS).split(",") if word.startswith(_VLANS) else ():
            match = _VLAN.fullmatch(text)
            if match is not None:
                flags = match[2] or ""
                yield PortVlan(int(match[1]), "p" in flags, "u" in flags)
