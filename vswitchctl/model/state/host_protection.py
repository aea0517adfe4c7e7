"""Values that describe how the host's IP stack is protected from the frames of endpoints."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner


class HostFilter(StrEnum):
    """The frames that a device must not pass to the host's IP stack."""

    ALL = "all"
    """Every frame. Open vSwitch's userspace datapath receives its copy of a frame before the filter runs."""

    LINK_LOCAL = "link-local"
    """The frames that a Linux bridge does not forward, and passes to the host on the port itself."""


@dataclass(frozen=True, slots=True)
class ForeignDevices:
    """The devices that receive frames from endpoints, but have no ownership mark.

    `bridges` maps the bridge of each of our libvirt networks to that network.

    `taps` contains the TAP devices that libvirt has finished setting up. No other TAP device may get a qdisc,
    because libvirt fails to start a VM if it cannot add its own ingress qdisc for a bandwidth limit.

    `uplinks` maps uplink devices to their nodes. These devices need a filter unless the host uses them.

    `has_all_uplinks` is false while a topology has not been read or does not compile. In that case, an uplink
    that is not listed keeps its current filter.
    """

    bridges: Mapping[str, Owner] = field(default_factory=dict)
    taps: frozenset[str] = frozenset()
    uplinks: Mapping[str, Owner] = field(default_factory=dict)
    has_all_uplinks: bool = False


class DeviceProtection(NamedTuple):
    """The state of one device that receives frames from endpoints.

    `problem` says why the device is not protected, or why it cannot forward frames. It is empty if the device
    is in order. `exposed` is true if frames can reach the host's IP stack through the device.
    """

    owner: Owner
    device: str
    problem: str = ""
    exposed: bool = False


class Repair(NamedTuple):
    """The result of repairing the filters.

    `added` contains the devices that lacked their filter and now have it. `failed` contains the devices that
    are still not in order.
    """

    added: tuple[DeviceProtection, ...] = ()
    failed: tuple[DeviceProtection, ...] = ()
