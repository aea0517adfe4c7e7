"""Live migration: networks of a VM between two hosts reach the bridges of both, so no packet is lost. Pure.

The source host redirects late packets for the VM at once and by itself: other hosts learn of the switch-over
a little later. So the destination host accepts packets from there, before and after it has the VM.
"""

from __future__ import annotations

from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.topology import Topology, Vm, split_end


def between_hosts(
    topology: Topology, wiring: Wiring, former: frozenset[tuple[str, str]]
) -> frozenset[tuple[str, str]]:
    """(end, bridge) where a VM has a port but does not run; or where it came from, if it runs here.

    former: see `Stored`.
    """
    guests = {name for name, node in topology.nodes.items() if type(node) is Vm}
    if not guests:
        return frozenset()
    ports = {(end, bridge) for bridge, end in wiring.ports if split_end(end)[0] in guests}
    here = {way for link in topology.links for way in link.ways if way in ports}
    ends = {end for end, _ in here}
    return frozenset(ports - here | {(end, bridge) for end, bridge in former if end in ends})
