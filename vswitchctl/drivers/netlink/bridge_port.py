"""Encode the isolation and VLAN settings of Linux bridge ports (linux/if_link.h, linux/if_bridge.h)."""

import socket
from collections.abc import Iterator
from typing import Any, Final

from pyroute2.netlink import rtnl
from pyroute2.netlink.rtnl.ifinfmsg import BRIDGE_VLAN_INFO_PVID, BRIDGE_VLAN_INFO_UNTAGGED, ifinfmsg

from vswitchctl.drivers.netlink.pyroute2_calls import (
    encode_request,
    nested,
)
from vswitchctl.model.state.bridge_port import ISOLATED, PortVlan, port_vlans

DEFAULT_VLAN: Final = 1
"""The kernel adds each new bridge port to this VLAN.

libvirt removes the port from this VLAN if it configures other VLANs.
"""


def port_settings(index: int, words: str) -> Iterator[tuple[bytes, str]]:
    """Yield the netlink requests that set the isolation and VLANs of a Linux bridge port.

    `words` is a space-separated list of port settings. Each item is a tuple (request, label). Error messages
    use the label, such as 'VLAN 10'.
    """
    if ISOLATED in words.split():
        yield (
            _request(rtnl.RTM_SETLINK, index, IFLA_PROTINFO=nested(IFLA_BRPORT_ISOLATED=1)),
            "port isolation",
        )
    vlans = tuple(port_vlans(words))
    if vlans and all(vlan.vid != DEFAULT_VLAN for vlan in vlans):
        yield _vlan_request(rtnl.RTM_DELLINK, index, PortVlan(DEFAULT_VLAN)), f"VLAN {DEFAULT_VLAN}"
    for vlan in vlans:
        yield _vlan_request(rtnl.RTM_SETLINK, index, vlan), f"VLAN {vlan.vid}"


def _vlan_request(kind: int, index: int, vlan: PortVlan) -> bytes:
    flags = BRIDGE_VLAN_INFO_PVID if vlan.pvid else 0
    if vlan.untagged:
        flags |= BRIDGE_VLAN_INFO_UNTAGGED
    return _request(kind, index, IFLA_AF_SPEC=nested(IFLA_BRIDGE_VLAN_INFO={"flags": flags, "vid": vlan.vid}))


def _request(kind: int, index: int, **attributes: Any) -> bytes:
    return encode_request(ifinfmsg, kind, {"family": socket.AF_BRIDGE, "index": index}, attributes)
