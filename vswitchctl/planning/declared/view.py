"""Assemble the part of a plan that describes the change in terms of the topology file."""

from __future__ import annotations

from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.plan import DeclaredPlan
from vswitchctl.planning.declared.addresses import address_changes
from vswitchctl.planning.declared.difference import Declaration, declared_changes
from vswitchctl.planning.declared.traffic import traffic_changes
from vswitchctl.planning.declared.unmatched_names import unmatched_names


def declared_plan(old: Stored | None, new: Stored | None, *, impact: bool = False) -> DeclaredPlan:
    """Compare the stored topology with the proposed topology.

    `old` is None if the topology is being created. `new` is None if the topology is being deleted. For a
    large topology, the effect on traffic is computed only if `impact` is true.
    """
    changes = declared_changes(_declaration(old), _declaration(new))
    unmatched = () if new is None else tuple(unmatched_names(new))
    if all(change.cosmetic for change in changes):
        return DeclaredPlan(changes=changes, unmatched_vms=unmatched)
    before, after = (Topology(name="none") if side is None else side.topology for side in (old, new))
    return DeclaredPlan(
        changes=changes,
        addresses=tuple(address_changes(before, after)),
        traffic=traffic_changes(before, after, bounded=not impact),
        unmatched_vms=unmatched,
    )


def _declaration(stored: Stored | None) -> Declaration | None:
    return None if stored is None else Declaration(stored.declared, stored.sources)
