"""Report a network in which a router leaves addresses unresolved, because a scan has used up its requests."""

import time
from collections.abc import Iterator
from typing import Final

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.drivers.openflow.arp_limit import MAX_REQUESTS
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle

REPORTED_SECONDS: Final = 60
"""A network is reported for this long after the last request that the limit has refused."""


def find_scans(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    scanned = set[tuple[str, int]]()
    for (bridge, tag), refused_at in loop.openflow.exhausted_requests().items():
        spec = snapshot.last_pass.desired.ovs.bridges.get(bridge)
        if spec is not None and time.monotonic() - refused_at < REPORTED_SECONDS:
            scanned.add((spec.owner.topology, tag))
    if not scanned:
        return
    for stored in snapshot.topologies:
        for network, tag in stored.tags.items():
            if (stored.topology.name, tag) in scanned:
                yield _describe_scan(stored.topology.name, network)


def _describe_scan(topology: str, network: str) -> Fault:
    return Fault(
        Health.DEGRADED,
        f"a tenant has sent to more than {MAX_REQUESTS} unknown addresses per second in network {network}, "
        "as a scan does. Its first connections to silent machines can fail meanwhile",
        "find the sender with 'vswitchctl top', and stop the scan or slow it down",
        topology=topology,
        entity=Section.NETWORKS.id(network),
        area="paths",
        check="scans",
    )
