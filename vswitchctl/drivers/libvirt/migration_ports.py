"""Test the ports that a migration needs on the destination host.

libvirt waits more than two minutes for a port that drops packets, and cannot be interrupted meanwhile.

Nothing listens on QEMU's ports yet, so a refused connection counts as open, even if a firewall has rejected
it. An incoming QEMU takes its first connection for the migration. To protect other migrations, the probe
therefore tries the last port first, and resets its connection during the handshake.
"""

import re
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from vswitchctl.drivers.libvirt.listening import PORTS
from vswitchctl.drivers.port_probe import Socket, probe_port
from vswitchctl.errors import UserError
from vswitchctl.runtime.time_scale import scaled

PROBE_TIMEOUT: Final = scaled(4.0)
"""Linux sends at least three SYN segments within these seconds."""

QEMU_CONF: Final = Path("/etc/libvirt/qemu.conf")

DEFAULT_RANGE: Final = {"min": 49152, "max": 49215}
"""libvirt gives an incoming QEMU the lowest free port of this range (virPortAllocatorAcquire)."""


def libvirt_socket(uri: str) -> Socket | None:
    """Return the address to which libvirt connects for a URI. Return None for transports such as SSH."""
    scheme, host, port = _split(uri)
    # A URI with a host and without a transport means TLS: https://libvirt.org/uri.html
    _, _, named_transport = scheme.partition("+")  # A scheme looks like 'qemu+tcp'.
    transport = named_transport or "tls"
    default_port = next((number for number, name in PORTS if name == transport), None)
    if not host or not default_port:
        return None
    return host, port or default_port


def find_libvirt_problem(uri: str) -> UserError | None:
    """Return an error if the port of the destination's libvirt accepts no connection."""
    address = libvirt_socket(uri)
    if address is None:
        return None
    error = probe_port(address, PROBE_TIMEOUT)
    if error is None:
        return None
    host, port = address
    return UserError(
        f"cannot connect to libvirt at {host}, port {port}: {error.strerror or error}",
        f"check that libvirt listens on the destination host, and allow TCP port {port} in its firewall",
    )


def check_memory_ports(transfer: str | None) -> str:
    """Raise UserError if a firewall blocks the memory transfer. Return a warning or ''.

    Nothing listens on these ports before the migration, so a refused connection counts as an open port.
    """
    host, ports = _memory_ports(transfer)
    if not host:
        return ""
    # The last port is rarely in use, and shows that the whole range is open.
    reason = _find_block((host, ports[-1]))
    if not reason:
        return ""
    if len(ports) > 1:  # One migration can still work if only the first port is open.
        reason = _find_block((host, ports[0]))
    if not reason:
        return (
            f"port {ports[-1]} of {host} is blocked, so parallel migrations and disk copies may hang; "
            f"{firewall_remedy(transfer)}"
        )
    raise UserError(
        f"cannot reach port {ports[0]} of {host}, to which QEMU would send the VM's memory: {reason}",
        f"{firewall_remedy(transfer)}. If libvirt on that host has another range of migration ports, "
        "add --skip-port-check",
    )


def firewall_remedy(transfer: str | None) -> str:
    _, ports = _memory_ports(transfer)
    names = f"ports {ports[0]} to {ports[-1]}" if len(ports) > 1 else f"port {ports[0]}"
    return f"allow TCP {names} in the firewall of the destination host"


def _find_block(address: Socket) -> str:
    """Return why a port is unreachable, or '' if it accepts or refuses the connection."""
    error = probe_port(address, PROBE_TIMEOUT)
    if error is None or isinstance(error, ConnectionRefusedError):
        return ""
    return str(error.strerror or error)


def _memory_ports(transfer: str | None) -> tuple[str, range]:
    """Return the host of a transfer URI, or '' if it has no TCP host, and the ports that QEMU may use."""
    # libvirt also accepts the form tcp:HOST:PORT (qemuMigrationAnyParseURI).
    scheme, host, port = _split(re.sub(r"^tcp:(?!//)", "tcp://", transfer or ""))
    tcp_host = host if scheme == "tcp" else ""
    ports = range(port, port + 1) if port else _configured_range()
    return tcp_host, ports


def _configured_range() -> range:
    """Return this host's range of migration ports, because libvirt does not reveal a remote range."""
    try:
        text = QEMU_CONF.read_text(errors="replace")
    except OSError:
        text = ""
    settings = re.findall(r"^\s*migration_port_(min|max)\s*=\s*(\d+)", text, re.MULTILINE)
    limits = DEFAULT_RANGE | {name: int(value) for name, value in settings}
    return range(limits["min"], max(limits.values()) + 1)


class _UriParts(NamedTuple):
    scheme: str
    host: str
    port: int | None


def _split(uri: str) -> _UriParts:
    try:
        parts = urlsplit(uri)
        return _UriParts(parts.scheme, parts.hostname or "", parts.port)
    except ValueError as error:
        raise UserError(f"'{uri}' is not a valid URI: {error}", "correct the URI") from error
