"""Compile the state that this host would have if a proposed topology were applied."""

from collections.abc import Iterator
from dataclasses import replace

from vswitchctl.drivers.ovsdb.ofports import OfportAllocator
from vswitchctl.errors import InternalError
from vswitchctl.model.state.intent import Stored, topologies_on
from vswitchctl.model.state.resources import (
    DesiredState,
    ObservedNetlink,
    ObservedOvs,
    PortKey,
    carries_tunnels,
)
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.host_state import Compile
from vswitchctl.runtime.differences import without_keys

_REMEDY = "report this error as a bug. The bug is in vswitchctl or in an installed app. Nothing was changed"


def compile_candidate(
    loop: LoopHandle, compile_host: Compile, candidate: Stored, ovs: ObservedOvs, netlink: ObservedNetlink
) -> DesiredState:
    """Compute the devices and flows that this host would need for a proposed topology.

    Raises InternalError if the proposal would cause any topology to fail to compile.
    """
    stored = topologies_on(loop.host, loop.read_intent())
    current = stored.get(candidate.topology.name)
    if current is not None:
        candidate = replace(candidate, topology=loop.preview.reuse(candidate.topology, current.topology))
    intent = {**stored, candidate.topology.name: candidate}
    name = candidate.topology.name
    desired = compile_host(intent, ovs, netlink)
    if desired.pending:
        predicted = dict(_predict_port_numbers(desired, ovs))
        ovs = replace(ovs, ofports={**ovs.ofports, **predicted})
        desired = _without_waiting_ports(compile_host(intent, ovs, netlink), ovs)
    if name in desired.faults:
        raise InternalError(f"topology '{name}' {desired.faults[name]}", _REMEDY)
    broken = desired.faults.keys() - loop.snapshot().last_pass.desired.faults.keys()
    if broken:
        # A topology that fails without the proposal too is not broken by it.
        broken -= compile_host(stored, ovs, netlink).faults.keys()
    if broken:
        broken_name = min(broken)
        raise InternalError(
            (
                f"this change would break the other topology '{broken_name}'. That topology would "
                f"get this error: {desired.faults[broken_name]}"
            ),
            _REMEDY,
        )
    return desired


def _without_waiting_ports(desired: DesiredState, ovs: ObservedOvs) -> DesiredState:
    """Leave out the remarks on ports without a number, because a plan names their missing devices."""
    waiting = {port.owner for key, port in desired.ovs.ports.items() if key not in ovs.ofports}
    return replace(desired, pending=without_keys(desired.pending, waiting)) if waiting else desired


def _predict_port_numbers(desired: DesiredState, ovs: ObservedOvs) -> Iterator[tuple[PortKey, int]]:
    """Predict the OpenFlow port numbers that new ports will get.

    The prediction lets a preview of a change show the same flows that will later be installed. A port that
    already waits for a device gets no number, unless it is a device that vswitchctl creates.
    """
    numbering = OfportAllocator(ovs.ofports)
    created = {end.name for veth in desired.netlink.veths.values() for end in (veth.a, veth.b)}
    for key, port in desired.ovs.ports.items():
        devices = port.devices(key.name)
        keeps_waiting = key in ovs.owned.ports and devices and created.isdisjoint(devices)
        if key not in ovs.ofports and not keeps_waiting:
            yield key, numbering.give(key, port.owner)


def filter_topology_flows(desired: DesiredState, topology: str) -> DesiredState:
    """Return a copy of the desired state that contains only the flows relevant to `topology`.

    These are the flows on the topology's own bridges and on the shared underlay bridges.
    """
    owners = {name: spec.owner for name, spec in desired.ovs.bridges.items()}
    flows = {
        bridge: table
        for bridge, table in desired.flows.items()
        if owners[bridge].topology == topology or carries_tunnels(owners[bridge])
    }
    return replace(desired, flows=flows)
