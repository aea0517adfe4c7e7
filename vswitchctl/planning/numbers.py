"""Numbers that a topology would have once it is stored: allocated anew only where its layout changed."""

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


class Numbers(NamedTuple):
    """See the fields of `Stored`."""

    tags: Mapping[str, int]
    zones: Mapping[str, int]
    meters: Mapping[str, int]
    vnis: Mapping[str, int]


class CandidateNumbers:
    """Allocates as the intent database will."""

    def __init__(self) -> None:
        self._allocated = Latest(_allocated)

    def __call__(self, layout: Topology, stored: Stored, home: str, intent: Intent) -> Numbers:
        """layout: of the candidate, see `LayoutSplitter`. stored: what it replaces. Raises Conflict."""
        others = (one for name, one in intent.items() if name != layout.name)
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
) -> Numbers:
    intent = {one.topology.name: one for one in others}
    return Numbers(
        allocate_tags(layout, tags),
        allocate_zones(layout, zones, taken_zones(intent, layout.name, home)),
        allocate_meters(layout, meters),
        allocate_vnis(layout, vnis, {vni for one in others for vni in one.vnis.values()}),
    )
