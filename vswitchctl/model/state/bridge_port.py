"""Encode the isolation and VLAN settings of a Linux bridge port as text.

The text is saved in the device's ifalias, because the kernel forgets the settings when the port leaves its
bridge. For example, 'vlans=42:pu,43' means native VLAN 42 and tagged VLAN 43.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

ISOLATED: Final = "isolated"
_VLANS: Final = "vlans="
_VLAN = re.compile(r"(?P<vid>\d{1,4})(?::(?P<flags>p?u?))?")
"""Matches one VLAN, such as '42:pu'. The flag 'p' stands for `pvid`, and 'u' for `untagged`."""


class PortVlan(NamedTuple):
    """A VLAN of a Linux bridge port.

    If `pvid` is true, incoming untagged frames belong to this VLAN. If `untagged` is true, the VLAN's frames
    leave the port without a tag.
    """

    vid: int
    pvid: bool = False
    untagged: bool = False


def format_port_settings(vlans: Iterable[PortVlan], *, isolated: bool) -> str:
    """Encode a bridge port's settings as text. The text is empty for the kernel's default settings."""
    vlan_list = ",".join(f"{vlan.vid}{_format_flags(vlan)}" for vlan in vlans)
    words = []
    if isolated:
        words.append(ISOLATED)
    if vlan_list:
        words.append(f"{_VLANS}{vlan_list}")
    return " ".join(words)


def _format_flags(vlan: PortVlan) -> str:
    flags = ("p" if vlan.pvid else "") + ("u" if vlan.untagged else "")
    return f":{flags}" if flags else ""


def port_vlans(words: str) -> Iterator[PortVlan]:
    """Yield the VLANs in encoded port settings, such as 'isolated vlans=42:pu,43'."""
    for word in words.split():
        if not word.startswith(_VLANS):
            continue
        for text in word.removeprefix(_VLANS).split(","):
            match = _VLAN.fullmatch(text)
            if match is not None:
                flags = match["flags"] or ""
                yield PortVlan(vid=int(match["vid"]), pvid="p" in flags, untagged="u" in flags)
