"""Linux bridge port settings: port isolation and VLANs (linux/if_link.h, linux/if_bridge.h)."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from typing import Final

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink.message import HEADER, IFLA, LINK, attribute
from vswitchctl.model.state.bridge_port import ISOLATED, PortVlan, port_vlans

NESTED: Final = 1 << 15
IFLA_BRPORT_ISOLATED: Final = 33
IFLA_BRIDGE_VLAN_INFO: Final = 2
PVID: Final = 2
UNTAGGED: Final = 4
DEFAULT_VLAN: Final = 1
"""The VLAN that the kernel gives each port that joins a bridge; libvirt removes it where it sets others."""

NLM_F_REQUEST_ACK: Final = 1 | 4


def port_settings(index: int, words: str) -> Iterator[tuple[bytes, str]]:
    """Requests that restore a port's settings, each with what it sets. words: as in `model.bridge_port`."""
    if ISOLATED in words.split():
        flag = attribute(IFLA_BRPORT_ISOLATED, b"\1")
        yield _request(rtnl.RTM_SETLINK, index, IFLA["IFLA_PROTINFO"], flag), "port isolation"
    vlans = tuple(port_vlans(words))
    if vlans and all(vlan.vid != DEFAULT_VLAN for vlan in vlans):
        yield _vlan(rtnl.RTM_DELLINK, index, PortVlan(DEFAULT_VLAN)), f"VLAN {DEFAULT_VLAN}"
    for vlan in vlans:
        yield _vlan(rtnl.RTM_SETLINK, index, vlan), f"VLAN {vlan.vid}"


def _vlan(kind: int, index: int, vlan: PortVlan) -> bytes:
    info = struct.pack("=HH", PVID * vlan.pvid | UNTAGGED * vlan.untagged, vlan.vid)
    return _request(kind, index, IFLA["IFLA_AF_SPEC"], attribute(IFLA_BRIDGE_VLAN_INFO, info))


def _request(kind: int, index: int, name: int, inner: bytes) -> bytes:
    body = LINK.pack(socket.AF_BRIDGE, 0, index, 0, 0) + attribute(name | NESTED, inner)
    return HEADER.pack(16 + len(body), kind, NLM_F_REQUEST_ACK, 0, 0) + body
