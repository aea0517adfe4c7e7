"""Find out which addresses this host has, and which TCP ports of other hosts it can reach."""

import errno
import socket
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from vswitchctl.cluster.database.members import CONNECT_TIMEOUT
from vswitchctl.cluster.database.records import Location
from vswitchctl.drivers.port_probe import Socket, probe_port
from vswitchctl.model.document.ovsdb_addresses import member_address
from vswitchctl.runtime.time_scale import scaled

MAX_CONCURRENT_PROBES: Final = 64

QUICK_TIMEOUT: Final = scaled(0.2)
"""The timeout in seconds for probes that delay every run of `vswitchctl status`."""


def is_listening(address: Socket, seconds: float = CONNECT_TIMEOUT) -> bool:
    return probe_port(address, seconds) is None


def is_absent(ip: str) -> bool:
    """Check whether `ip` is missing from this host's interfaces, by trying to bind a socket to it."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET) as probe:
            probe.bind((ip, 0))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False


def member_sockets(location: Location, *, from_member: bool) -> list[Socket]:
    """Return the addresses and ports at which another host must reach a member of the cluster.

    `from_member` says whether that host is a member too, because only members need the Raft port.
    """
    database_ip = str(location.database_ip or location.ip)
    sockets: list[Socket] = [(database_ip, location.relay_port)]
    if from_member:
        sockets.append((database_ip, location.raft_port))
    return [*sockets, location.daemon, location.service]


def find_closed_ports(
    sockets: Mapping[str, Iterable[Socket]], seconds: float = CONNECT_TIMEOUT
) -> dict[str, tuple[int, ...]]:
    """Probe the sockets of several hosts at the same time, and return the closed ports of each host."""
    probes_by_host = {}
    with ThreadPoolExecutor(MAX_CONCURRENT_PROBES) as threads:
        for host, addresses in sockets.items():
            probes_by_host[host] = {
                port: threads.submit(is_listening, (ip, port), seconds) for ip, port in addresses
            }
    closed_ports = {}
    for host, probes in probes_by_host.items():
        closed_ports[host] = tuple(sorted(port for port, probe in probes.items() if not probe.result()))
    return closed_ports


def find_listening_servers(addresses: Iterable[str]) -> tuple[str, ...]:
    """Return the database servers, such as 'ssl:192.0.2.1:6643', that accept a connection at once."""
    sockets: dict[str, list[Socket]] = {}
    for address in addresses:
        server = member_address(address)
        sockets[address] = [(str(server.address), server.port)]
    closed_ports = find_closed_ports(sockets, QUICK_TIMEOUT)
    return tuple(address for address, ports in closed_ports.items() if not ports)


def describe_ports(ports: Iterable[int]) -> str:
    """Return a text such as 'port 6644' or 'ports 6641, 6643 and 6645'."""
    *others, last = map(str, sorted(ports))
    return f"ports {', '.join(others)} and {last}" if others else f"port {last}"
