"""Describe how the NICs of an adopted libvirt network join it."""

from vswitchctl.model.document.networks import Network
from vswitchctl.model.state.domains import DomainInterface
from vswitchctl.model.state.joined_nics import NEEDS_LINUX_BRIDGE
from vswitchctl.topology.joined_nics import find_port_group


def name_bridge_settings(nic: DomainInterface, *, has_limit: bool = False) -> str:
    """Name the settings of a NIC that work only in a Linux bridge. With `has_limit`, QoS replaces one."""
    settings = {
        "<filterref>": nic.filter,
        "<port isolated> or <vlan>": nic.port,
        "<outbound> in <bandwidth>": nic.outbound and not has_limit,
    }
    return " and ".join(element for element, value in settings.items() if value)


def describe_bridge_need(network: Network, nic: DomainInterface) -> str:
    """Return the stored problem of a NIC that must stay in libvirt's bridge, or ''."""
    _, group = find_port_group(network, nic.portgroup)
    settings = name_bridge_settings(nic, has_limit=group is not None and group.qos is not None)
    return settings and f"{NEEDS_LINUX_BRIDGE} the NIC's {settings}; remove that with 'virsh edit'"
