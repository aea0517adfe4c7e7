"""Name the bridge and the ports of a bonded uplink."""

from __future__ import annotations

from typing import NamedTuple

from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.state.resources import PortKey


class BondPorts(NamedTuple):
    """The names of the bridge and the ports that implement a bonded uplink.

    `bridge` is the dedicated bridge of the bond, and `port` is the bond port on that bridge. `patch` is the
    port on the topology's bridge that leads to the dedicated bridge.
    """

    bridge: str
    port: PortKey
    patch: PortKey


def bond_ports(topology: str, uplink: str, bridge: str) -> BondPorts:
    """Return the bridge and port names for a bonded uplink that is linked to `bridge`."""
    bond_bridge = device_name(topology, f"bond{uplink}", bridge)
    return BondPorts(
        bond_bridge,
        PortKey(bond_bridge, device_name(topology, uplink, "bond")),
        PortKey(bridge, device_name(topology, uplink, bridge)),
    )
