"""The data from which a bridge gets the flows that resolve a router's undeclared neighbours."""

from __future__ import annotations

from typing import Final, NamedTuple

from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import FloatingRange, Prefix

OPEN_NETWORKS: Final = "open_networks"
"""The key in `Switch.features`."""


class OpenNetwork(NamedTuple):
    """A routed network in which machines can have addresses that the topology does not declare.

    - `gateway` is the router's MAC address, and `subnets` has the routed subnets with their gateways.
    - `unanswerable` has the addresses that the router never resolves, as (IP version, prefix).
    - `macs` has the declared MAC addresses that may answer for an undeclared address.
    """

    tag: int
    owner: Owner
    gateway: int
    subnets: tuple[FloatingRange, ...]
    unanswerable: tuple[tuple[int, Prefix], ...]
    macs: tuple[tuple[int, Owner], ...]
