"""Determine which DHCP leases the VMs are using.

Each host sends probes to the DHCP addresses of its VMs. If a VM replies, `show` reports its lease as 'taken'.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Literal

from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.objects import AddressView, SubnetView
lazy from vswitchctl.cli.show.site import Site

LeaseState = Literal["", "taken", "not taken", "inactive", "unknown"]


class LeasedAddress(AddressView):
    """An IP address with the state of its DHCP lease.

    The state is empty unless DHCP offers the address to a VM.
    """

    lease: LeaseState = ""
    lease_reason: str = ""


class LeasedSubnet(SubnetView):
    """A subnet, together with a count of its DHCP leases that are in use."""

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
    """Work out from a health report whether a VM is using its DHCP address.

    `part` is the report on the VM's interface. The result is 'taken' if the VM replies at that address.
    """
    if part is None or part.health in (Health.UNKNOWN, Health.UNCHECKED):
        return "unknown"
    if part.health is Health.INACTIVE:
        return "inactive"
    if part.health is Health.OK:
        return "taken"
    # The first fault that is limited to an IP version or to large packets decides.
    for blockage in part.blocks:
        if blockage.ip_version:
            ip_version = 6 if ":" in address else 4
            blocks_address = blockage.ip_version == ip_version
            return "not taken" if blocks_address else "taken"
        if blockage.larger_than:  # Only packets above this size are lost, so the VM still replies.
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
