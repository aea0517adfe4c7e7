"""Reads the NICs of a VM from `vswitchctl vm list`."""

from typing import Any

from tests.support.vms.hypervisor import HypervisorStack


def nics(stack: HypervisorStack, domain: str) -> dict[str, Any]:
    """The NICs of a domain by their MAC addresses, as `vm list` says."""
    views = stack.json("vm", "list")
    return {nic["mac"]: nic for view in views if view["domain"] == domain for nic in view["nics"]}
