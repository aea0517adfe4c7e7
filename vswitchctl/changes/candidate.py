"""Compile the state that this host would have if a proposed topology were applied."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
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
        ovs = replace(ovs, ofports={**ovs.ofports, **dict(_predict_port_numbers(desired, ovs.ofports))})
        desired = compile_host(intent, ovs, netlink)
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


def _predict_port_numbers(
    desired: DesiredState, known: Mapping[PortKey, int]
) -> Iterator[tuple[PortKey, int]]:
    """Predict the OpenFlow port numbers that new ports will get.

    The prediction lets a preview of a change show the same flows that will later be installed.
    """
    numbering = OfportAllocator(known)
    return (
        (key, numbering.give(key, port.owner)) for key, port in desired.ovs.ports.items() if key not in known
    )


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
