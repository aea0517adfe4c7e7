"""Read and set the DNS servers of one device in systemd-resolved. See resolvectl(1)."""

import socket
import subprocess
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.errors import ApplyError
from vswitchctl.runtime.time_scale import scaled

SOCKET: Final = Path("/run/systemd/resolve/io.systemd.Resolve")
TIMEOUT: Final = 10


class LinkDns(NamedTuple):
    """The servers that receive the queries for one domain. Without servers, a device gets no queries."""

    servers: tuple[str, ...]
    domain: str


def is_running() -> bool:
    return SOCKET.exists()


def find_index(device: str) -> int | None:
    """Return the ifindex of a device, or None if the device does not exist."""
    try:
        return socket.if_nametoindex(device)
    except OSError:
        return None


def set_link_dns(index: int, dns: LinkDns) -> None:
    """Send the queries for one domain, and no others, through a device. Raises ApplyError.

    The domain is not a search domain, and LLMNR and mDNS are off, so an endpoint cannot claim a short name
    that the host uses for another machine.
    """
    link = str(index)
    _resolvectl("default-route", link, "false")
    _resolvectl("llmnr", link, "no")
    _resolvectl("mdns", link, "no")
    if dns.servers:
        _resolvectl("domain", link, f"~{dns.domain}")  # With "~", the domain only routes queries.
        _resolvectl("dns", link, *dns.servers)
    else:  # An empty argument clears a setting.
        _resolvectl("domain", link, "")
        _resolvectl("dns", link, "")


def read_link_dns(index: int) -> LinkDns:
    """Return the servers and the domain that a device has now. Raises ApplyError."""
    servers = _read_setting("dns", index)
    domains = _read_setting("domain", index)
    return LinkDns(tuple(servers), " ".join(domain.removeprefix("~") for domain in domains))


def _read_setting(setting: str, index: int) -> list[str]:
    # The output has the form 'Link 7 (office): 10.0.0.2 fd00::2'.
    _, _, values = _resolvectl(setting, str(index)).partition("):")
    return values.split()


def _resolvectl(*arguments: str) -> str:
    command = ["resolvectl", *arguments]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=scaled(TIMEOUT), check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise _failure(str(error)) from error
    if done.returncode:
        raise _failure(done.stderr.strip())
    return done.stdout


def _failure(cause: str) -> ApplyError:
    return ApplyError(
        f"the host cannot resolve the names of this network, because resolvectl has failed: {cause}"
    )
