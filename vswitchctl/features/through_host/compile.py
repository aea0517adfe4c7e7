"""Compile the veth pair between a router and its exit host, and the input for the flows that guard it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import Amendment, CompileHooks
from vswitchctl.compiler.inputs import HOST_GUARD, LAYOUT, ZONES
from vswitchctl.compiler.port_masks import port_masks
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.compiler.wiring_builder import WiringBuilder
from vswitchctl.model.entity_id import Section
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.state.host_guard import GuardedExit, HostGuard
from vswitchctl.model.state.resources import ROOT, Owner, VethEnd, VethSpec
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.through_host import Exit, find_exits


@step(LAYOUT, compare=True)
def _exits(layout: Topology) -> tuple[Exit, ...]:
    return find_exits(layout)


@step(LAYOUT, compare=True)
def _topology_name(layout: Topology) -> str:
    return layout.name


def _add_veth_pairs(builder: WiringBuilder, exits: Sequence[Exit]) -> None:
    ports = {end: key for (_, end), key in builder.ports.items()} if exits else {}
    for found in exits:
        if found.uplink not in ports:
            continue
        owner = builder.ovs.ports[ports[found.uplink]].owner
        mtu = builder.topology.networks[builder.topology.routers[found.router].outside or ""].mtu
        host_end = VethEnd(
            ROOT,
            found.device,
            mtu,
            mac=found.mac,
            addresses=found.host_addresses,
            tx_checksum=builder.tx_checksum,
            is_exit=True,
        )
        first, second = sorted((host_end, VethEnd(ROOT, found.switch_device, mtu)), key=lambda end: end.name)
        builder.netlink.veths[owner.text] = VethSpec(owner, first, second)


def _masked(protocol: str, ports: str) -> list[tuple[int, int, int]]:
    return [(PROTOCOL_NUMBERS[protocol], *masked) for masked in port_masks([ports])]


@step(_exits, _topology_name, HOST_GUARD, ZONES, port_numbers, compare=True)
def _guarded_exits(
    exits: Sequence[Exit], topology: str, guard: HostGuard, zones: Mapping[str, int], numbers: PortNumbers
) -> dict[str, tuple[GuardedExit, ...]]:
    """Return the exits of each bridge."""
    if not exits:
        return {}
    by_uplink = {found.uplink: found for found in exits}
    ports = tuple(sorted({masked for port in guard.ports for masked in _masked(*port)}))
    named = tuple((*masked, address) for port, address in guard.named_ports for masked in _masked(*port))
    by_bridge = defaultdict[str, tuple[GuardedExit, ...]](tuple)
    for (bridge, end), ofport in numbers.items():
        found = by_uplink.get(end)
        if found is not None:
            router = Section.ROUTERS.id(found.router)
            sources = (*(prefix for prefix in found.public if prefix.version == 6), *found.unique_local)
            owner = Owner(topology, router)
            guarded = GuardedExit(owner, ofport, zones[router], guard, sources, ports, named)
            by_bridge[bridge] += (guarded,)
    return dict(by_bridge)


HOOKS = CompileHooks(results={"through_host": _guarded_exits}, devices=Amendment(_add_veth_pairs, _exits))
