"""List the links that emulate real ones."""

from __future__ import annotations

from vswitchctl.model.derived import derived
from vswitchctl.model.topology import Link, Topology


@derived("links")
def emulated_links(topology: Topology) -> tuple[Link, ...]:
    return tuple(link for link in topology.links if link.emulate is not None)


def links_with_total_loss(topology: Topology) -> list[Link]:
    return [link for link in emulated_links(topology) if link.loses_everything]
