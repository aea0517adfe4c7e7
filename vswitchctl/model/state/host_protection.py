"""The data types for the filters that keep VM and namespace traffic out of the host's IP stack."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from vswitchctl.model.state.resources import Owner


class HostFilter(StrEnum):
    """The kinds of frames that a filter on a device keeps away from the host's IP stack."""

    ALL = "all"
    """Block all frames from reaching the host's IP stack. The userspace datapath still sees them."""

    LINK_LOCAL = "link-local"
    """Drop link-local frames, because a Linux bridge would pass them to the host's IP stack."""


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
    """Whether the host's IP stack is protected from the VM and namespace traffic on one device.

    `problem` says why the device is unprotected or cannot forward frames, and is empty if all is well.
    `exposed` is true if frames can reach the host's IP stack through the device.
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
