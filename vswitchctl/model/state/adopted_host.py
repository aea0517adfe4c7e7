"""The input for the flows with which the host shares its address in an adopted libvirt network."""

from __future__ import annotations

from typing import Final, NamedTuple

from vswitchctl.model.state.owner import Owner

FEATURE: Final = "adopted_hosts"


class AdoptedHost(NamedTuple):
    """The host's IPv4 and MAC address in a network. `gateway` is the MAC address of the router, or 0."""

    owner: Owner
    tag: int
    address: int
    mac: int
    gateway: int
