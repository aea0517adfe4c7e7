"""The data types for the filters that keep VM and namespace traffic out of the host's IP stack."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner


class HostFilter(StrEnum):
    """The modes of an ingress filter that keeps VM traffic out of the host's IP stack."""

    ALL = "all"
    """Hide all frames from the host's IP stack. Open vSwitch's userspace datapath still receives them."""

    LINK_LOCAL = "link-local"
    """Drop only link-local frames, which a Linux bridge would otherwise deliver to the host."""

    UNUSED_UPLINK = "unused-uplink"
    """Hide all untagged frames, except those with which the host's DHCP client gets a lease."""

    WAITING_UPLINK = "waiting-uplink"
    """Also pass SLAAC and DHCPv6, because the host has no address through which it could be reached."""


class Redirect(NamedTuple):
    """An ingress filter that sends all frames out of another device, and so hides them from the host too."""

    ifindex: int


class OwnAddresses(NamedTuple):
    """The ingress filter of a host port, which accepts only the packets for the port's own addresses."""

    program: bytes


IngressFilter = HostFilter | Redirect | OwnAddresses


def hides_all(kind: IngressFilter | None) -> bool:
    """Check whether a filter keeps every frame away from the host's IP stack and from Linux bridges."""
    return kind is HostFilter.ALL or isinstance(kind, Redirect)


@dataclass(frozen=True, slots=True)
class ForeignDevices:
    """The devices outside vswitchctl's ownership through which VM traffic could reach the host.

    These devices need an ingress filter to protect the host's IP stack.

    - `bridges` contains the Linux bridges that libvirt created for vswitchctl's networks.
    - `taps` contains the TAP devices that libvirt has finished setting up. A qdisc must not be added earlier,
      because a VM fails to start if libvirt cannot add its own ingress qdisc for a bandwidth limit.
    - `uplinks` contains the uplink NICs. A NIC that the host itself uses needs no filter.
    - `has_all_uplinks` is false while a topology has not been read or does not compile. Uplinks that are not
      listed then keep their current filters.
    """

    bridges: Mapping[str, Owner] = field(default_factory=dict)
    taps: frozenset[str] = frozenset()
    uplinks: Mapping[str, Owner] = field(default_factory=dict)
    has_all_uplinks: bool = False


class DeviceProtection(NamedTuple):
    """The status of a device's ingress filter, which keeps VM traffic out of the host's IP stack.

    `problem` is an error message, or is empty. `exposed` is true if frames can reach the host.
    """

    owner: Owner
    device: str
    problem: str = ""
    exposed: bool = False


class Repair(NamedTuple):
    """The result of restoring the ingress filters that keep VM traffic out of the host's IP stack.

    `added` lists the repaired devices, and `failed` lists the devices that could not be repaired.
    """

    added: tuple[DeviceProtection, ...] = ()
    failed: tuple[DeviceProtection, ...] = ()
