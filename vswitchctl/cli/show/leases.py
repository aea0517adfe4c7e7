"""Determine which DHCP leases the VMs are using.

Each host sends probes to the DHCP addresses of its VMs. If a VM replies, `show` reports its lease as 'taken'.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Literal

from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.objects import AddressView, SubnetView

if TYPE_CHECKING:
    from vswitchctl.cli.show.site import Site

LeaseState = Literal["", "taken", "not taken", "inactive", "unknown"]


class LeasedAddress(AddressView):
    """An IP address and its DHCP lease state. Only addresses that DHCP offers to VMs have a lease state."""

    lease: LeaseState = ""
    lease_reason: str = ""


class LeasedSubnet(SubnetView):
    """A subnet with the number of DHCP leases that VMs are using."""

    leased: int = 0


def read_addresses(site: Site) -> list[LeasedAddress]:
    addresses: Sequence[AddressView] = site.read("/addresses")
    parts: Sequence[HealthView] = ()
    if any(map(_is_offered_to_vm, addresses)):
        parts = site.read("/health", kind="vm-interface")
    health = {(part.topology, part.entity, part.host): part for part in parts}
    return [
        _with_lease(address, health.get((address.topology, address.entity, address.host)))
        for address in addresses
    ]


def read_subnets(site: Site) -> list[LeasedSubnet]:
    subnets: Sequence[SubnetView] = site.read("/subnets")
    addresses = read_addresses(site) if any(subnet.dhcp for subnet in subnets) else ()
    leased = Counter((row.topology, row.network, row.subnet) for row in addresses if row.lease == "taken")
    return [
        LeasedSubnet(**dict(subnet), leased=leased[subnet.topology, subnet.network, subnet.subnet])
        for subnet in subnets
    ]


def lease_state(address: str, part: HealthView | None) -> LeaseState:
    """Return the state of a VM's DHCP lease, such as 'taken' if the VM replies at `address`.

    `part` is the health report for the VM's interface, or None if there is no report.
    """
    if part is None or part.health in (Health.UNKNOWN, Health.UNCHECKED):
        return "unknown"
    if part.health is Health.INACTIVE:
        return "inactive"
    if part.health is Health.OK:
        return "taken"
    # A VM can use its lease despite a fault: for example, an MTU or IPv6 fault does not affect an IPv4 lease.
    for blockage in part.blocks:
        if blockage.ip_version:
            return "not taken" if blockage.ip_version == (6 if ":" in address else 4) else "taken"
        if blockage.larger_than:
            return "taken"
    return "not taken" if part.health is Health.DOWN else "unknown"


def _is_offered_to_vm(address: AddressView) -> bool:
    return address.dhcp and address.kind == "vm"


def _with_lease(address: AddressView, part: HealthView | None) -> LeasedAddress:
    if not _is_offered_to_vm(address):
        return LeasedAddress(**dict(address))
    state = lease_state(address.address, part)
    reason = (
        f"host {address.host} has not reported the health of interface {address.holder}"
        if part is None
        else part.reason
    )
    return LeasedAddress(**dict(address), lease=state, lease_reason="" if state == "taken" else reason)
