"""Desired state of a host with a topology that is not stored yet, for a plan."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from vswitchctl.drivers.ovsdb.ofports import Numbering
from vswitchctl.errors import InternalError
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import (
    DesiredState,
    ObservedNetlink,
    ObservedOvs,
    PortKey,
    carries_tunnels,
)
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.object_reuse import sharing

_REMEDY = "report this error as a bug. The bug is in vswitchctl or in an installed app. Nothing was changed"


def desired_with(
    loop: LoopHandle, candidate: Stored, ovs: ObservedOvs, netlink: ObservedNetlink
) -> DesiredState:
    """Return the desired state with the candidate. The caller must pause the loop.

    Ports that do not exist yet have the numbers that they will request. The loop's compiler caches the parts
    that the candidate does not change, so the cost depends on the size of the change.

    Raises InternalError if the candidate does not compile, or makes another topology fail. A topology that
    already fails without the candidate does not cause this error.
    """
    stored = {name: one for name, one in loop.read_intent().items() if one.concerns(loop.host)}
    known = stored.get(candidate.topology.name)
    if known is not None:
        candidate = replace(candidate, topology=sharing(candidate.topology, known.topology))
    intent = {**stored, candidate.topology.name: candidate}
    name = candidate.topology.name
    desired = loop.preview.compile(intent, ovs, netlink, planned=name)
    if desired.pending:
        ovs = replace(ovs, ofports={**ovs.ofports, **dict(_numbers(desired, ovs.ofports))})
        desired = loop.preview.compile(intent, ovs, netlink, planned=name)
    if name in desired.faults:
        raise InternalError(f"topology '{name}' {desired.faults[name]}", _REMEDY)
    broken = desired.faults.keys() - loop.snapshot().last_pass.desired.faults.keys()
    if broken and (broken := broken - loop.preview.compile(stored, ovs, netlink, planned=name).faults.keys()):
        other = min(broken)
        raise InternalError(
            (
                f"this change would break the other topology '{other}'. That topology would get this error: "
                f"{desired.faults[other]}"
            ),
            _REMEDY,
        )
    return desired


def _numbers(desired: DesiredState, known: Mapping[PortKey, int]) -> Iterator[tuple[PortKey, int]]:
    """As the driver allocates them, so that what is compiled for a plan is what the apply needs."""
    numbering = Numbering(known)
    return (
        (key, numbering.give(key, one.owner)) for key, one in desired.ovs.ports.items() if key not in known
    )


def own_part(desired: DesiredState, topology: str) -> DesiredState:
    """With the flows of this topology's bridges alone, and of those that all topologies share."""
    owners = {name: spec.owner for name, spec in desired.ovs.bridges.items()}
    flows = {
        bridge: table
        for bridge, table in desired.flows.items()
        if owners[bridge].topology == topology or carries_tunnels(owners[bridge])
    }
    return replace(desired, flows=flows)
