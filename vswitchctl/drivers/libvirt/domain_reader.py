"""Read one domain or network from libvirt into the model: state, NICs, migration."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from typing import Any, Final, Literal, TypeVar

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.model.state.domains import Domain, LibvirtNetwork
from vswitchctl.model.state.members import is_ours

T = TypeVar("T")

STATES: Final = {
    libvirt.VIR_DOMAIN_NOSTATE: "no state",
    libvirt.VIR_DOMAIN_RUNNING: "running",
    libvirt.VIR_DOMAIN_BLOCKED: "blocked",
    libvirt.VIR_DOMAIN_PAUSED: "paused",
    libvirt.VIR_DOMAIN_SHUTDOWN: "shutting down",
    libvirt.VIR_DOMAIN_SHUTOFF: "shut off",
    libvirt.VIR_DOMAIN_CRASHED: "crashed",
    libvirt.VIR_DOMAIN_PMSUSPENDED: "suspended by the guest",
}
"""Domain states, named as by virsh."""

_STARTING: Final = (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_STARTING_UP)

_MIGRATING: Final = (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_MIGRATION)
"""State and reason of a domain that is paused for its migration, on both hosts."""

_LEFT: Final = frozenset(
    (libvirt.VIR_DOMAIN_PAUSED, reason)
    for reason in (libvirt.VIR_DOMAIN_PAUSED_POSTCOPY, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED)
)
"""State and reasons after post-copy has switched over: it runs on the destination host, or has failed."""

_GONE: Final = frozenset({libvirt.VIR_ERR_NO_DOMAIN, libvirt.VIR_ERR_NO_NETWORK})


def present(call: Callable[[], T]) -> T | None:
    """The result of a call about a domain or network, None where that is gone."""
    try:
        return call()
    except libvirt.libvirtError as error:
        if error.get_error_code() in _GONE:
            return None
        raise


def is_incoming(domain: Any) -> bool:
    """Whether a domain that starts comes from another host. Raises libvirtError.

    libvirt announces that only once its QEMU runs, when little memory may be left to copy. Where it does
    not come, this blocks until it has started (qemuDomainGetJobStatsInternal in src/qemu/qemu_driver.c).
    """
    try:
        domain.jobInfo()
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_OPERATION_UNSUPPORTED:
            return True  # only the source host has the progress
        raise
    return False


def read_domain(
    connection: Any, uri: str, uuid: str, former: Domain | None, coming: Collection[str] = ()
) -> Domain | None:
    """A domain by its UUID, None where it is gone. former: its last known state.

    coming: UUIDs of those that are known to start as they come from another host: see `is_incoming`.

    One that libvirt cannot describe is `unread`, and keeps its last known state. Raises libvirtError only
    where the connection fails.
    """
    domain: Any = present(partial(connection.lookupByUUIDString, uuid))
    if domain is None:
        return None
    try:
        return present(lambda: _domain(domain, uri, former, comes=uuid in coming))
    except libvirt.libvirtError as error:
        if not connection.isAlive():
            raise
        known = former or undescribed(uri, uuid, domain.name())
        return replace(known, problem=f"cannot read the domain from libvirt: {error}", unread=True)


def undescribed(uri: str, uuid: str, name: str) -> Domain:
    """A placeholder for a domain that libvirt has not described yet."""
    return Domain(
        uri,
        name,
        uuid,
        "unknown",
        active=True,
        problem="libvirt has not returned the details of the domain yet",
        unread=True,
    )


def _domain(domain: Any, uri: str, former: Domain | None, *, comes: bool) -> Domain:
    state, reason = domain.state()
    starting = (state, reason) == _STARTING
    parts = xml.interfaces(domain.XMLDesc(0))
    return Domain(
        uri, domain.name(), domain.UUIDString(), STATES.get(state, f"state {state}"), bool(domain.isActive()),
        parts.found, parts.problem, parts.agent,
        starting=starting and not comes,
        migration="in" if starting and comes else _migration(domain, state, reason, former),
        autostart=bool(domain.autostart()),
    )  # fmt: skip


def _migration(domain: Any, state: int, reason: int, former: Domain | None) -> Literal["", "in", "out"]:
    """The direction of a migration for which the domain is paused, else ''."""
    if (state, reason) != _MIGRATING:
        return "out" if (state, reason) in _LEFT else ""
    if former is not None and (former.runs or former.migration):
        return former.migration or "out"  # its QEMU is busy with the migration, and would not answer
    return "in" if is_incoming(domain) else "out"


def read_networks(connection: Any, uri: str) -> dict[str, LibvirtNetwork]:
    """The networks by UUID. Raises libvirtError."""
    found = (present(partial(_network, handle, uri)) for handle in connection.listAllNetworks())
    return {network.uuid: network for network in found if network is not None}


def _network(network: Any, uri: str) -> LibvirtNetwork:
    parsed = xml.network(network.XMLDesc(0))
    observed = LibvirtNetwork(
        uri, network.name(), network.UUIDString(), bool(network.isActive()),
        parsed.bridge, parsed.forward, parsed.virtualport, parsed.portgroups, parsed.subnets, parsed.problem,
    )  # fmt: skip
    if not is_ours(observed.uuid):
        return observed
    # The live XML keeps the MTU with which the network started, and virNetworkUpdate cannot change it.
    try:
        definition = xml.network(network.XMLDesc(libvirt.VIR_NETWORK_XML_INACTIVE))
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_INVALID_ARG:
            raise
        definition = parsed  # Some drivers, such as libvirt's test driver, do not support the flag.
    return replace(observed, mtu=definition.mtu, autostart=bool(network.autostart()))
