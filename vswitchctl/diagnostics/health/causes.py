"""Build cause IDs, which are the strings that link a fault to its root cause.

For example, the report of an unreachable VM can name a stopped DHCP service by its cause ID.
"""

from __future__ import annotations

from vswitchctl.model.topology import Topology
from vswitchctl.model.views.health import host_cause, switch_cause, uplink_cause


def host_causes(host: str) -> tuple[str, ...]:
    """Return the IDs of the root causes that can stop a host from forwarding traffic."""
    return host_cause(host), switch_cause(host)


def uplink_causes(topology: Topology, host: str, uplink: str) -> tuple[str, ...]:
    """Return the IDs of the root causes that can stop a host's uplink from carrying traffic."""
    return *host_causes(host), uplink_cause(host, topology.name, f"nodes/{uplink}")


def dhcp_cause(host: str, topology: str, network: str) -> str:
    """Return the root cause ID for the faults that result from a network's stopped DHCP service."""
    return f"dhcp:{host}:{topology}/{network}"


def range_cause(topology: str, network: str) -> str:
    """Return the root cause ID for an exhausted IP address range. All hosts use the same ID."""
    return f"address-range:{topology}/{network}"
