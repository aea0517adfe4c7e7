"""Ask the libvirt daemon of another host which VMs it no longer runs."""

from collections.abc import Collection
from contextlib import closing, suppress
from typing import Any, Final
from uuid import UUID

import libvirt

from vswitchctl.drivers.libvirt.listening import PORTS, transport
from vswitchctl.drivers.port_probe import probe_port
from vswitchctl.errors import Unreachable
from vswitchctl.runtime.time_scale import scaled

CONNECT_TIMEOUT: Final = scaled(1.2)


def find_departed_domains(address: str, domains: Collection[str]) -> set[str]:
    """Ask libvirt at this IP address about each domain, by name or UUID, and return the absent domains.

    A domain counts as absent if it is undefined, shut off, or only serves the pages of a post-copy migration.

    The connection uses TLS, unless this host's own libvirt accepts only plain TCP. There is no fallback,
    because an attacker could force it by blocking the TLS port. The call can block for minutes if libvirt
    hangs. Raises Unreachable.
    """
    scheme = transport() or "tls"
    uri = f"qemu+{scheme}://{address}/system"
    port = next(port for port, name in PORTS if name == scheme)
    # libvirt has no timeout of its own for a port that drops packets.
    problem = probe_port((address.strip("[]"), port), CONNECT_TIMEOUT)
    if problem:
        raise Unreachable(f"cannot ask libvirt at {uri}: {problem}")
    try:
        with closing(libvirt.openReadOnly(uri)) as connection:
            return {domain for domain in domains if not _runs(connection, domain)}
    except libvirt.libvirtError as error:
        raise Unreachable(f"cannot ask libvirt at {uri}: {error}") from error


def _runs(connection: Any, name_or_uuid: str) -> bool:
    # A list of all domains would silently omit the domains that libvirt's access control hides.
    lookups = [connection.lookupByName]
    with suppress(ValueError):
        UUID(name_or_uuid)
        lookups.append(connection.lookupByUUIDString)
    for look_up in lookups:
        try:
            state, reason = look_up(name_or_uuid).state()
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:
                raise
            continue
        # In post-copy, the source only serves memory pages, and the VM can never resume there.
        is_serving_pages = (state, reason) == (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY)
        if state != libvirt.VIR_DOMAIN_SHUTOFF and not is_serving_pages:
            return True
    return False
