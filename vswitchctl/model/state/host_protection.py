"""Values that describe how the host's IP stack is protected from the frames of endpoints."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner


class HostFilter(StrEnum):
    """The kinds of frames that a filter on a device keeps away from the host's IP stack."""

    ALL = "all"
    """The filter drops every frame. Open vSwitch's userspace datapath has already received a copy."""

    LINK_LOCAL = "link-local"
    """The filter drops link-local frames, which a Linux bridge delivers to the host without forwarding."""


@dataclass(frozen=True, slots=True)
class ForeignDevices:
    """The devices that receive frames from endpoints, but are not marked as owned by vswitchctl.

    - `bridges` maps the bridge of each libvirt network that vswitchctl defined to that network.
    - `taps` contains the TAP devices that libvirt has finished setting up. No other TAP device may get a
      qdisc, because libvirt fails to start a VM if it cannot add its own ingress qdisc for a bandwidth limit.
    - `uplinks` maps uplink devices to their nodes. These devices need a filter unless the host uses them.
    - `has_all_uplinks` is false while a topology has not been read or does not compile. In that case, an
      uplink that is not listed keeps its current filter.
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
    """The result of repairing the filters that protect the host's IP stack.

    `added` contains the devices whose missing filter was restored. `failed` contains the devices that still
    have a problem.
    """

    added: tuple[DeviceProtection, ...] = ()
    failed: tuple[DeviceProtection, ...] = ()
