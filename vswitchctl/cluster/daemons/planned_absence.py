"""Recognize a host that is off for maintenance, without waiting for the timeout of a request.

An absence is planned only if the host's maintenance has found it safe to switch off. Any other silent host
may still run VMs, and so may a host whose daemon accepts a connection but does not reply.
"""

from typing import Final, Self

from vswitchctl.cluster.daemons.api_errors import HostUnreachable
from vswitchctl.drivers.port_probe import probe_port
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.runtime.time_scale import scaled

PROBE_TIMEOUT: Final = scaled(0.2)
"""The kernel of a running host accepts a connection within milliseconds, even if its daemon is busy."""

MAX_PORT: Final = 65535


class PlannedAbsence(HostUnreachable):
    """A host that was safe to switch off accepts no connections. A result without it is still valid."""

    @classmethod
    def of(cls, host: str) -> Self:
        return cls(f"host {host} is off for maintenance")


def is_switched_off(address: str) -> bool:
    """Check whether nothing accepts a connection at a daemon's 'ADDRESS:PORT'."""
    return probe_daemon(address, PROBE_TIMEOUT) is not None


def probe_daemon(address: str, seconds: float) -> OSError | None:
    """Return the reason why a daemon's 'ADDRESS:PORT' accepts no connection, or None if none is found."""
    ip, port = split_socket_address(address)
    # The host itself has written its address. If it is invalid, the probe would prove nothing.
    if not port.isdecimal() or int(port) > MAX_PORT:
        return None
    return probe_port((ip.strip("[]"), int(port)), seconds)
