"""Find out which addresses this host has, and which TCP ports of other hosts it can reach."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from vswitchctl.cluster.members import CONNECT_TIMEOUT
from vswitchctl.cluster.records import Location
from vswitchctl.drivers.port_probe import Socket, probe_port
from vswitchctl.model.document.ovsdb_addresses import member_address
from vswitchctl.runtime.time_scale import scaled

MAX_CONCURRENT_PROBES: Final = 64

QUICK_TIMEOUT: Final = scaled(0.2)
"""A probe gets only this many seconds if every run of `status` waits for it."""


def is_listening(address: Socket, seconds: float = CONNECT_TIMEOUT) -> bool:
    return probe_port(address, seconds) is None


def is_absent(ip: str) -> bool:
    """Check whether no network interface of this host has an IP address."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET) as probe:
            probe.bind((ip, 0))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False


def member_sockets(location: Location, *, from_member: bool) -> list[Socket]:
    """Return the sockets of a member that a host needs. Only the other members need the Raft port."""
    database = str(location.database_ip or location.ip)
    raft = [(database, location.raft_port)] if from_member else []
    return [(database, location.relay_port), *raft, location.daemon, location.service]


def find_closed_ports(
    sockets: Mapping[str, Iterable[Socket]], seconds: float = CONNECT_TIMEOUT
) -> dict[str, tuple[int, ...]]:
    """Probe the sockets of several hosts at the same time, and return the closed ports of each host."""
    with ThreadPoolExecutor(MAX_CONCURRENT_PROBES) as threads:
        probes = {
            host: {port: threads.submit(is_listening, (ip, port), seconds) for ip, port in addresses}
            for host, addresses in sockets.items()
        }
    return {
        host: tuple(sorted(port for port, probe in ports.items() if not probe.result()))
        for host, ports in probes.items()
    }


def find_listening_servers(addresses: Iterable[str]) -> tuple[str, ...]:
    """Return the database servers, such as 'ssl:192.0.2.1:6643', that accept a connection at once."""
    places = {address: member_address(address) for address in addresses}
    sockets = {address: [(str(place.address), place.port)] for address, place in places.items()}
    closed_ports = find_closed_ports(sockets, QUICK_TIMEOUT)
    return tuple(address for address, ports in closed_ports.items() if not ports)


def describe_ports(ports: Iterable[int]) -> str:
    """Return a text such as 'port 6644' or 'ports 6641, 6643 and 6645'."""
    *others, last = map(str, sorted(ports))
    return f"ports {', '.join(others)} and {last}" if others else f"port {last}"
