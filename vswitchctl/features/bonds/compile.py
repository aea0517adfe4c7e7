"""Compile bonded uplinks: a bridge for each bond, joined to the topology's by a patch port. Pure.

In Open vSwitch every member of a bond is an OpenFlow port, and the bond decides only about frames that the
NORMAL action forwards (output_normal and is_admissible in ofproto/ofproto-dpif-xlate.c). So a bond is on a
bridge that does nothing else: there Open vSwitch itself chooses the member, drops copies that come in by a
backup, negotiates LACP, and tells physical switches about MACs after a failover. For the topology's bridge
the patch port is the uplink. It costs nothing in the datapath, where the flows of both bridges are one.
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
"""Seconds that a bond's bridge remembers a MAC, by mode.

After a failover Open vSwitch announces those it remembers. But balance-slb takes a frame from a MAC that it
remembers on our side for its own copy, unless it is a gratuitous ARP: so a VM that has migrated away may be
heard only when its MAC has aged out.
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
    """Add the bridge of a bond, and both ends of the patch. node, link: owners.

    members: without those that the host uses itself, so that the others go on carrying the uplink.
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
