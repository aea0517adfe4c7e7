"""Predict the VLAN tags, conntrack zones, meter numbers and VNIs of a proposed topology.

The result is cached, so a change to only ACLs or groups needs no new allocation.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.intent.allocation import (
    allocate_meters,
    allocate_tags,
    allocate_vnis,
    allocate_zones,
    taken_zones,
)
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.topology import Topology


class AllocatedNumbers(NamedTuple):
    """The VLAN tags, conntrack zones, meter numbers and VNIs that are allocated for a topology."""

    tags: Mapping[str, int]
    zones: Mapping[str, int]
    meters: Mapping[str, int]
    vnis: Mapping[str, int]


class CandidateNumbers:
    """Predicts the VLAN tags, conntrack zones, meter numbers and VNIs that a topology will get."""

    def __init__(self) -> None:
        self._allocated = Latest(_allocated)

    def __call__(self, layout: Topology, stored: Stored, home: str, intent: Intent) -> AllocatedNumbers:
        """Return the VLAN tags, conntrack zones, meter numbers and VNIs for a proposed topology.

        The caller must strip the ACLs and groups from the topology. Raises Conflict if there are not enough
        free numbers.
        """
        others = (entry for name, entry in intent.items() if name != layout.name)
        return self._allocated(
            layout, home, stored.tags, stored.zones, stored.meters, stored.vnis, *others
        )  # fmt: skip


def _allocated(
    layout: Topology,
    home: str,
    tags: Mapping[str, int],
    zones: Mapping[str, int],
    meters: Mapping[str, int],
    vnis: Mapping[str, int],
    *others: Stored,
) -> AllocatedNumbers:
    intent = {stored.topology.name: stored for stored in others}
    return AllocatedNumbers(
        allocate_tags(layout, tags),
        allocate_zones(layout, zones, taken_zones(intent, layout.name, home)),
        allocate_meters(layout, meters),
        allocate_vnis(layout, vnis, {vni for stored in others for vni in stored.vnis.values()}),
    )
