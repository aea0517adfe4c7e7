"""Counts the flows of port forwards without building them, and limits their number. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from operator import itemgetter

from vswitchctl.compiler.port_masks import port_masks
from vswitchctl.model.nat import Forward
from vswitchctl.model.placement import placement
from vswitchctl.model.topology import Topology
from vswitchctl.topology.document import Finding
from vswitchctl.topology.graph import wires
from vswitchctl.topology.source import Path, path_text, place_in, place_of_source

MAX_FORWARD_FLOWS = 50_000
"""Maximum number of flows that all port forwards of one topology may need on one host."""

MIN_SHARES = 16
"""A forward with several targets divides the clients' ports into at least this many shares.

The flows are built in openflow_apps/nat.py. A unit test compares them with the count of this module.
"""


def count_flows(forward: Forward) -> int:
    """Return the highest number of flows that a port forward can need on one bridge."""
    targets = len(forward.to)
    shares = max(MIN_SHARES, 1 << (targets - 1).bit_length()) if targets > 1 else 1
    reply_flows = targets if forward.protocol == "tcp" else 0
    return sum(1 for _ in port_masks([forward.port])) * (shares + reply_flows)


def count_host_flows(topology: Topology) -> int:
    """Return the number of flows that all port forwards need on the host that needs the most."""
    network_flows = Counter[str]()
    for router in topology.routers.values():
        if router.outside is not None and router.forwards:
            network_flows[router.outside] += sum(map(count_flows, router.forwards))
    if not network_flows:
        return 0
    # Every bridge where frames enter the outer network has its own copy of the flows.
    links, hosts = wires(topology), placement(topology)
    host_flows = Counter[str | None]()
    for network, flows in network_flows.items():
        for bridge in links.entry_bridges([network]):
            host_flows[hosts.get(bridge)] += flows
    return max((*host_flows.values(), *network_flows.values()))


def forward_errors(
    topology: Topology, sources: Mapping[str, str], accepted: Iterable[Topology] = ()
) -> Iterator[Finding]:
    """Yield an error if the port forwards need too many flows. The topology need not be valid.

    `accepted` are stored versions of the topology. The topology may exceed the limit if one of them needs at
    least as many flows, so that a stored topology can still be edited and rolled back.
    """
    flows = count_host_flows(topology)
    if flows <= MAX_FORWARD_FLOWS or any(flows <= count_host_flows(version) for version in accepted):
        return
    largest, name, index = max(
        (
            (count_flows(forward), name, index)
            for name, router in topology.routers.items()
            for index, forward in enumerate(router.forwards)
        ),
        key=itemgetter(0),
    )
    path: Path = ("routers", name, "forwards", index)
    source = sources.get(f"routers/{name}/forwards/{index + 1}")
    place = place_of_source(source) if source else place_in(sources, topology, path)
    yield Finding(
        "error",
        place.file,
        place.line,
        path_text(path),
        f"the port forwards of this topology need {flows:,} flows on one host, and the limit is "
        f"{MAX_FORWARD_FLOWS:,}. This forward is the largest, with {largest:,} flows on each bridge",
        "use fewer targets for port ranges, or give a target a floating IP instead",
    )
