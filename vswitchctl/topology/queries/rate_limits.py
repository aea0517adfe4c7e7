"""Find the interface whose QoS profile limits the traffic of a VLAN interface."""

from collections.abc import Mapping

from vswitchctl.model.derived import derived
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vlan_interfaces import carrier_of


@derived("nodes", "links", "qos")
def limiting_nics(topology: Topology) -> Mapping[str, str]:
    """Map each VLAN interface without a profile to its NIC, if the NIC has a maximum rate."""
    limiting = {name for name, profile in topology.qos.items() if profile.max_rate or profile.max_pps}
    vlan_links = (link for link in topology.links if link.kind == "vlan") if limiting else ()
    nics = {}
    for link in vlan_links:
        for end in link.ends:
            interface = topology.interface(end)
            nic = topology.interface(carrier_of(end)) if interface and interface.qos is None else None
            if nic is not None and nic.qos in limiting:
                nics[end] = carrier_of(end)
    return nics
