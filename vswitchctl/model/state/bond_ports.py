"""Name the bridge and the ports of a bonded uplink."""

from __future__ import annotations

from typing import NamedTuple

from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.state.resources import PortKey


class BondPorts(NamedTuple):
    """bridge: of the bond. port: the bond itself. patch: what leads to the bond on the topology's bridge."""

    bridge: str
    port: PortKey
    patch: PortKey


def bond_ports(topology: str, uplink: str, bridge: str) -> BondPorts:
    """The names for an uplink that is linked to a bridge."""
    own = device_name(topology, f"bond{uplink}", bridge)
    return BondPorts(
        own,
        PortKey(own, device_name(topology, uplink, "bond")),
        PortKey(bridge, device_name(topology, uplink, bridge)),
    )
