"""Recognise the names that a resolver on the host knows, but that are not meant for the endpoints.

systemd-resolved and dnsmasq answer the relay as they answer the host's own programs. They read /etc/hosts,
and they reach the DNS service of each network in which the host has a port.
"""

import socket
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from vswitchctl.drivers.dnsmasq.dns_queries import is_authoritative
from vswitchctl.drivers.dnsmasq.dns_records import CNAME, PTR, QUESTION_OFFSET, read_name, read_records
from vswitchctl.drivers.dnsmasq.dns_resolvers import listed_resolvers
from vswitchctl.drivers.dnsmasq.dns_transport import DNS_PORT

UPSTREAM_FILES: Final = (
    Path("/run/systemd/resolve/resolv.conf"),
    Path("/run/NetworkManager/no-stub-resolv.conf"),
    Path("/run/dnsmasq/resolv.conf"),
)
"""The servers behind systemd-resolved, behind NetworkManager's dnsmasq, and behind Debian's dnsmasq."""

_SYNTHETIC: Final = ("_gateway", "_outbound")
"""systemd-resolved answers these names and the host's own name itself: systemd-resolved.service(8)."""


def is_on_this_host(address: str) -> bool:
    """Check whether the host has an address, in which case Linux also chooses it as the source."""
    if ip_address(address).is_loopback:
        return True
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, DNS_PORT))
        return bool(probe.getsockname()[0] == probe.getpeername()[0])
    return False


def upstream_resolvers() -> list[str]:
    """Return the servers to which the host's own resolver forwards, as far as they are known."""
    addresses = []
    for file in UPSTREAM_FILES:
        addresses += listed_resolvers(file)
    return addresses


class PrivateNames:
    """The domains of all networks on this host, and the names in the host's file of hosts."""

    def __init__(self, hosts_file: Path = Path("/etc/hosts")) -> None:
        self._hosts_file = hosts_file
        self._version: tuple[int, ...] = ()
        self._host_names = set[str]()
        self._domains = set[str]()

    def set_domains(self, domains: Iterable[str]) -> None:
        self._domains = set(domains)

    def is_asked_for(self, query: bytes) -> bool:
        """Check whether an acceptable query is for a name in the domain of a network."""
        return self._is_in_network(read_name(query, QUESTION_OFFSET))

    def are_revealed_by(self, reply: bytes) -> bool:
        """Check whether a reply has private data, which a CNAME or PTR record can also lead to.

        A name of /etc/hosts may exist in the DNS too. An answer from the file is authoritative or has TTL 0.
        """
        self._read_hosts_file()
        authoritative = is_authoritative(reply)
        try:
            if authoritative and read_name(reply, QUESTION_OFFSET) in self._host_names:
                return True
            for record in read_records(reply):
                names = [read_name(reply, record.start)]
                if record.kind in (CNAME, PTR):
                    names.append(read_name(reply, record.data))
                if any(map(self._is_in_network, names)):
                    return True
                may_be_from_hosts_file = authoritative or record.ttl == 0
                if may_be_from_hosts_file and not self._host_names.isdisjoint(names):
                    return True
        except ValueError:  # A reply that cannot be parsed counts as private.
            return True
        return False

    def _is_in_network(self, name: str) -> bool:
        while name and name not in self._domains:
            name = name.partition(".")[2]
        return bool(name)

    def _read_hosts_file(self) -> None:
        with suppress(OSError):  # A resolver cannot read a missing file either.
            status = self._hosts_file.stat()
            version = status.st_ino, status.st_mtime_ns, status.st_size
            if version == self._version:
                return
            names = {socket.gethostname().lower(), *_SYNTHETIC}
            for line in self._hosts_file.read_text(errors="replace").lower().splitlines():
                entry, _, _comment = line.partition("#")
                names_after_address = entry.split()[1:]
                names.update(name.removesuffix(".") for name in names_after_address)
            self._host_names = names - {""}
            self._version = version
