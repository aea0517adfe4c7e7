"""The data types that describe how the host itself uses a network device, such as an uplink's NIC."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from vswitchctl.model.document.device_names import IFNAME_MAX, device_name


def host_port(device: str) -> str:
    """Return the name of the device that holds the host's addresses while its NIC is in a bridge.

    For the NIC 'eth0', the name is 'eth0-host'.
    """
    name = f"{device}-host"
    return name if len(name) <= IFNAME_MAX else device_name("", device, "host")


def host_port_peer(device: str) -> str:
    """Return the name of the bridge-side end of the veth pair that connects the host to a bridge."""
    return device_name("", device, "host port")


@dataclass(frozen=True, slots=True)
class AwaitedUse:
    """The saved settings of a NIC, such as IP addresses, that the host has not restored yet.

    `record` is the path of the file that holds the settings.
    """

    configuration: tuple[str, ...]
    record: str


@dataclass(frozen=True, slots=True)
class DeviceUse:
    """The host's own configuration of a network device.

    - `addresses` contains the global IP addresses with their prefix lengths.
    - `default_route` is true if the host's default route uses the device.
    - `master` and `master_kind` identify the bond, bridge, team or VRF that contains the device, if any.
    - `above` maps each device that is stacked on this device to its kind, such as 'vlan' or 'macvtap'.
    - `vlans` maps each stacked VLAN device to its VLAN ID.
    - `name` is the primary name, if the device was looked up by an alternative name (altname in ip-link(8)).
    """

    addresses: tuple[str, ...] = ()
    default_route: bool = False
    master: str = ""
    master_kind: str = ""
    above: Mapping[str, str] = field(default_factory=dict)
    vlans: Mapping[str, int] = field(default_factory=dict)
    name: str = ""
    awaited: AwaitedUse | None = None
