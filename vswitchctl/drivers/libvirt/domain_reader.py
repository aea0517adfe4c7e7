"""Read domains and networks from libvirt, and convert them to vswitchctl's model classes."""

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from typing import Any, Final, Literal, NamedTuple

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.model.state.domains import Domain, LibvirtNetwork
from vswitchctl.model.state.joined_nics import is_ours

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
"""The display names of libvirt's domain states, modelled on the output of virsh."""

_ACTIVE: Final = frozenset({libvirt.VIR_DOMAIN_RUNNING, libvirt.VIR_DOMAIN_PAUSED})
"""A domain in one of these states has a process, so there is no need to call `isActive`."""

_STARTING: Final = (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_STARTING_UP)

_MIGRATING: Final = (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_MIGRATION)
"""The libvirt (state, reason) of a domain that is paused for an incoming or outgoing migration."""

_POST_COPY_STATES: Final = frozenset(
    (libvirt.VIR_DOMAIN_PAUSED, reason)
    for reason in (libvirt.VIR_DOMAIN_PAUSED_POSTCOPY, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED)
)
"""The libvirt (state, reason) pairs of the source domain during a post-copy migration.

In post-copy, the VM already runs on the destination host, unless the migration has failed.
"""

_NOT_FOUND_ERRORS: Final = frozenset({libvirt.VIR_ERR_NO_DOMAIN, libvirt.VIR_ERR_NO_NETWORK})


def call_if_exists[T](call: Callable[[], T]) -> T | None:
    """Return the result of a libvirt call, or None if the domain or network no longer exists."""
    try:
        return call()
    except libvirt.libvirtError as error:
        if error.get_error_code() in _NOT_FOUND_ERRORS:
            return None
        raise


def is_incoming(domain: Any) -> bool:
    """Return whether a starting domain is migrating from another host. Raises libvirtError.

    This check detects a migration much earlier than libvirt's event does. During a normal boot, it blocks
    until the domain has started (qemuDomainGetJobStatsInternal in src/qemu/qemu_driver.c).
    """
    try:
        domain.jobInfo()
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_OPERATION_UNSUPPORTED:
            # jobInfo() reports "unsupported" if this host is the destination of a migration.
            return True
        raise
    return False


class Listed(NamedTuple):
    """A domain's handle and autostart flag from `list_domains`. They save `read_domain` two requests."""

    handle: Any
    autostart: bool


def list_domains(connection: Any) -> dict[str, Listed]:
    """Return all domains by UUID. Raises libvirtError."""
    automatic = connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_AUTOSTART)
    autostart = {handle.UUIDString() for handle in automatic}
    handles = {handle.UUIDString(): handle for handle in connection.listAllDomains()}
    return {uuid: Listed(handle, uuid in autostart) for uuid, handle in handles.items()}


def read_domain(
    connection: Any,
    uri: str,
    uuid: str,
    former: Domain | None,
    coming: Collection[str] = (),
    listed: Listed | None = None,
) -> Domain | None:
    """Read a domain from libvirt by UUID, or return None if the domain no longer exists.

    Raise libvirtError if the connection fails. If only the domain's details are unreadable, return its last
    known state with an error message.

    `former` is the cached state of the domain. `coming` has the UUIDs of domains that are migrating here.
    """
    domain: Any = listed.handle if listed else call_if_exists(partial(connection.lookupByUUIDString, uuid))
    if domain is None:
        return None
    try:
        return call_if_exists(
            lambda: _build_domain(domain, uri, former, listed, is_migrating_here=uuid in coming)
        )
    except libvirt.libvirtError as error:
        if not connection.isAlive():
            raise
        last_state = former or placeholder_domain(uri, uuid, domain.name())
        return replace(last_state, problem=f"cannot read the domain from libvirt: {error}", unread=True)


def placeholder_domain(uri: str, uuid: str, name: str) -> Domain:
    """Return a placeholder for a domain whose details libvirt has not returned yet."""
    return Domain(
        uri,
        name,
        uuid,
        "unknown",
        active=True,
        problem="libvirt has not returned the details of the domain yet",
        unread=True,
    )


def _build_domain(
    domain: Any, uri: str, former: Domain | None, listed: Listed | None, *, is_migrating_here: bool
) -> Domain:
    state, reason = domain.state()
    # libvirt reports the same state for a domain that boots and for one that begins to migrate here.
    has_starting_state = (state, reason) == _STARTING
    is_arriving = has_starting_state and is_migrating_here
    is_booting = has_starting_state and not is_migrating_here
    is_active = state != libvirt.VIR_DOMAIN_SHUTOFF and (state in _ACTIVE or bool(domain.isActive()))
    parts = xml.interfaces(domain.XMLDesc(0))
    return Domain(
        uri=uri,
        name=domain.name(),
        uuid=domain.UUIDString(),
        state=STATES.get(state, f"state {state}"),
        active=is_active,
        interfaces=parts.found,
        problem=parts.problem,
        agent=parts.agent,
        starting=is_booting,
        migration="in" if is_arriving else _migration_direction(domain, state, reason, former),
        autostart=listed.autostart if listed else bool(domain.autostart()),
    )


def _migration_direction(
    domain: Any, state: int, reason: int, former: Domain | None
) -> Literal["", "in", "out"]:
    """Return 'in' or 'out' if the domain is paused for a migration, and '' otherwise."""
    if (state, reason) in _POST_COPY_STATES:
        return "out"
    if (state, reason) != _MIGRATING:
        return ""
    if former is not None and (former.runs or former.migration):
        # Infer the migration's direction from the domain's last state, to avoid querying a busy QEMU.
        return former.migration or "out"
    return "in" if is_incoming(domain) else "out"


def read_networks(connection: Any, uri: str) -> dict[str, LibvirtNetwork]:
    """Return libvirt's networks, keyed by UUID. Raises libvirtError."""
    networks = (
        call_if_exists(partial(_build_network, handle, uri)) for handle in connection.listAllNetworks()
    )
    return {network.uuid: network for network in networks if network is not None}


def _build_network(network: Any, uri: str) -> LibvirtNetwork:
    parsed = xml.network(network.XMLDesc(0))
    observed = LibvirtNetwork(
        uri=uri,
        name=network.name(),
        uuid=network.UUIDString(),
        active=bool(network.isActive()),
        bridge=parsed.bridge,
        forward=parsed.forward,
        virtualport=parsed.virtualport,
        portgroups=parsed.portgroups,
        addresses=parsed.addresses,
        mac=parsed.mac,
        services=parsed.services,
        mtu=parsed.mtu,
        problem=parsed.problem,
    )
    if not is_ours(observed.uuid):
        return observed
    # Read the network's MTU from the persistent XML, because the live XML may be outdated.
    # libvirt cannot change the MTU of a running network.
    try:
        definition = xml.network(network.XMLDesc(libvirt.VIR_NETWORK_XML_INACTIVE))
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_INVALID_ARG:
            raise
        # Fall back to the live XML if libvirt cannot return the persistent XML (test driver).
        definition = parsed
    return replace(observed, mtu=definition.mtu, autostart=bool(network.autostart()))
