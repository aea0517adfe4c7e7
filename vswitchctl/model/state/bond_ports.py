"""Name the bridge and the ports of a bonded uplink."""

from typing import NamedTuple

from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.state.resources import PortKey


class BondPorts(NamedTuple):
    """The names of the bridge and the ports that implement a bonded uplink.

    - `bridge` is a separate Open vSwitch bridge that is created for the bond.
    - `port` is the bond itself.
    - `patch` is the patch port that connects the topology's bridge to the bond's bridge.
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
