"""How a host itself uses one of its network devices. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from vswitchctl.model.document.device_names import IFNAME_MAX, device_name


def host_port(device: str) -> str:
    """The name of the device that the host uses in place of an uplink's: 'eth0-host'."""
    name = f"{device}-host"
    return name if len(name) <= IFNAME_MAX else device_name("", device, "host")


def host_port_peer(device: str) -> str:
    """The name of the port of the bridge behind it."""
    return device_name("", device, "host port")


@dataclass(frozen=True, slots=True)
class AwaitedUse:
    """The configuration that a NIC had before the daemon started, and the file that records it."""

    configuration: tuple[str, ...]
    record: str


@dataclass(frozen=True, slots=True)
class DeviceUse:
    """name: its own, where it was asked for by an alternative one (altname, ip-link(8)).

    addresses: global ones, with their prefixes. default_route: the host's default route leads out of it.

    master: the bond, bridge, team or VRF that it is a member of, '' for none, and its kind.
    above: devices that are made on top of it -> their kind ('vlan', 'macvtap'). vlans: of those the VLAN IDs.
    """

    addresses: tuple[str, ...] = ()
    default_route: bool = False
    master: str = ""
    master_kind: str = ""
    above: Mapping[str, str] = field(default_factory=dict)
    vlans: Mapping[str, int] = field(default_factory=dict)
    name: str = ""
    awaited: AwaitedUse | None = None
