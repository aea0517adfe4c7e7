"""Compile each bonded uplink into a separate Open vSwitch bridge.

A bond needs its own bridge because bonding works only with the NORMAL action (output_normal and is_admissible
in ofproto/ofproto-dpif-xlate.c). Other OpenFlow actions treat the members as independent ports. On the bond's
bridge, Open vSwitch handles member selection, duplicate frames, LACP and failover announcements.

A patch port connects the bond's bridge to the topology's bridge. The extra bridge does not slow down
forwarding, because the datapath merges the flows of both bridges.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import UplinkAttachment, Wiring, WiringBuilder
from vswitchctl.model.state.bond_ports import BondPorts, bond_ports
from vswitchctl.model.state.resources import BondSpec, OvsBridgeSpec, OvsPortSpec, OvsState, Owner, PortKey
from vswitchctl.model.switch import Switch
from vswitchctl.model.topology import Bond, device_name

MAC_AGEING: Final = {"active-backup": 300, "balance-slb": 30, "balance-tcp": 300}
"""The MAC ageing time of a bond's bridge for each bond mode, in seconds.

Most modes use a long time, because Open vSwitch can announce a MAC address after a failover only if the
address has not expired.

The mode balance-slb uses a short time. In this mode, the bond drops incoming frames whose source MAC address
was learned locally, except gratuitous ARP. After a VM migrates, its old host may therefore drop the VM's
frames until the address expires.
"""


def add_bond(
    ovs: OvsState,
    ports: BondPorts,
    members: Sequence[str],
    bond: Bond,
    datapath_type: str,
    node: Owner,
    link: Owner,
) -> None:
    """Add a bond to the desired state, together with its own bridge and a pair of patch ports.

    `members` lists the NICs to bond, and must not include a NIC that the host itself uses. `node` and `link`
    identify the uplink's entries in the topology file.
    """
    mode = bond.mode
    peer = PortKey(ports.bridge, device_name(node.topology, ports.patch.bridge, node.entity))
    ovs.bridges[ports.bridge] = OvsBridgeSpec(node, datapath_type, mac_ageing=MAC_AGEING[mode])
    ovs.ports[ports.port] = OvsPortSpec(node, bond=BondSpec(tuple(sorted(members)), mode, bond.negotiates))
    ovs.ports[peer] = OvsPortSpec(node, "patch", ports.patch.name)
    ovs.ports[ports.patch] = OvsPortSpec(link, "patch", peer.name)


def _attach_bond(builder: WiringBuilder, uplink: UplinkAttachment) -> bool:
    if not uplink.node.bonded:
        return False
    ports = bond_ports(builder.topology.name, uplink.name, uplink.bridge)
    owner = Owner(builder.topology.name, f"nodes/{uplink.name}")
    add_bond(builder.ovs, ports, uplink.devices, uplink.node.bond, uplink.datapath, owner, uplink.link)
    builder.ports[uplink.bridge, uplink.name] = ports.patch
    builder.bonds[uplink.bridge, uplink.name] = ports.port
    return True


@step(host_wiring)
def _bond_switches(wiring: Wiring) -> list[Switch]:
    names = (key.bridge for key in wiring.bonds.values())
    return [Switch(name, wiring.ovs.bridges[name].owner, (), (), (), bond=True) for name in names]


HOOKS = CompileHooks(attach_uplink=_attach_bond, extra_switches=_bond_switches)
