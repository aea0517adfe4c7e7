"""The causes that can explain a fault of a gateway or of a next hop."""

from __future__ import annotations

from vswitchctl.model.topology import Topology
from vswitchctl.model.views.health import host_cause, switch_cause, uplink_cause


def host_causes(host: str) -> tuple[str, ...]:
    """Return the causes that can stop a host from forwarding traffic."""
    return host_cause(host), switch_cause(host)


def uplink_causes(topology: Topology, host: str, uplink: str) -> tuple[str, ...]:
    """Return the causes that can stop an uplink of a host from carrying traffic."""
    return *host_causes(host), uplink_cause(host, topology.name, f"nodes/{uplink}")
