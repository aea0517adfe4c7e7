"""Compile each bonded uplink into a dedicated bridge with a patch port to the topology's bridge.

In Open vSwitch, every member of a bond is an OpenFlow port. The bonding logic applies only to frames that the
NORMAL action forwards (output_normal and is_admissible in ofproto/ofproto-dpif-xlate.c). Each bond therefore
gets its own bridge. On that bridge, Open vSwitch selects the member, drops duplicates from backup members,
negotiates LACP and announces MAC addresses after a failover.

The topology's bridge uses the patch port as its uplink. The extra bridge adds no forwarding cost, because the
datapath merges the flows of both bridges.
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

A long time is usually better. After a failover, Open vSwitch announces only the MAC addresses that it still
remembers.

The mode balance-slb needs a short time because of VM migration. In this mode, Open vSwitch drops inbound
frames from MAC addresses that it has learned locally, except gratuitous ARP. The old host may therefore drop
a migrated VM's frames until the VM's MAC address ages out.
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

    `node` and `link` identify the uplink and its link in the topology file. `members` lists the NICs to bond.
    If the host itself uses a NIC, the caller must leave that NIC out, and the bond runs without it.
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
