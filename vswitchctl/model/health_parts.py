"""List the kinds of parts whose health the daemon checks, with their labels in `status` and `doctor`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

if TYPE_CHECKING:
    from vswitchctl.model.views.doctor import Area

PartKind = Literal[
    "host",
    "switch",
    "libvirt",
    "uplink",
    "bond",
    "vlan",
    "tunnel",
    "link",
    "gateway",
    "mirror",
    "next-hop",
    "exit",
    "nat",
    "forward-target",
    "vpn",
    "dhcp",
    "address-range",
    "vm-interface",
    "vm-name",
]


class PartLabels(NamedTuple):
    title: str
    doctor: tuple[Area, str] | None = None
    """The area and the name of the check in `doctor`, or None if `doctor` has its own check of the part."""


PARTS: Final[Mapping[PartKind, PartLabels]] = {
    "host": PartLabels("Hosts"),
    "switch": PartLabels("Open vSwitch"),
    "libvirt": PartLabels("libvirt", ("libvirt", "libvirt")),
    "uplink": PartLabels("Uplinks", ("paths", "uplinks")),
    "bond": PartLabels("Bonds", ("switch", "bonds")),
    "vlan": PartLabels("VLANs", ("paths", "VLANs")),
    "tunnel": PartLabels("Tunnels", ("paths", "tunnels")),
    "link": PartLabels("Links", ("paths", "links")),
    "mirror": PartLabels("Mirrors", ("paths", "paths to sensors")),
    "gateway": PartLabels("Gateways", ("paths", "gateways")),
    "next-hop": PartLabels("Next hops", ("paths", "next hops")),
    "exit": PartLabels("Exits", ("paths", "exits through the host")),
    "nat": PartLabels("NAT pools", ("switch", "ports of NAT")),
    "forward-target": PartLabels("Forward targets", ("paths", "targets of forwards")),
    "vpn": PartLabels("VPNs", ("paths", "VPNs")),
    "dhcp": PartLabels("DHCP services", ("daemon", "DHCP and DNS")),
    "address-range": PartLabels("Address ranges", ("daemon", "address ranges")),
    "vm-interface": PartLabels("VM interfaces", ("libvirt", "interfaces of VMs")),
    "vm-name": PartLabels("VM names", ("libvirt", "names of VMs")),
}


def title_of(kind: str) -> str:
    """Return the title of a kind of part. A newer daemon may report a kind that this release lacks."""
    for known_kind, labels in PARTS.items():
        if known_kind == kind:
            return labels.title
    return kind
