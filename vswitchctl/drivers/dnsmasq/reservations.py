"""Reads the DHCP reservations from the generated configuration files of dnsmasq."""

import re
from ipaddress import IPv4Address, IPv6Address, IPv6Network
from pathlib import Path
from typing import Final

from vswitchctl.drivers.dnsmasq.instance import RESERVATIONS, SETTINGS, Instance
from vswitchctl.model.state.advertisements import parse_router

_IPV6_RANGE: Final = re.compile(r"^dhcp-range=(?:set:\w+,)?([0-9a-f:]+),static,(\d+)\b", re.MULTILINE)
_IPV6_ADDRESS: Final = re.compile(r"\[(.+?)\]")


class Reservations:
    """The IPv6 subnets and DHCP reservations that are configured for one dnsmasq instance."""

    def __init__(self, directory: Path) -> None:
        self._instance = Instance(directory)
        self._files = directory / SETTINGS, directory / RESERVATIONS
        self._versions: list[tuple[int, int]] = []
        self._lines: dict[str, str] = {}
        self.subnets: list[IPv6Network] = []

    def refresh(self) -> None:
        """Read dnsmasq's configuration file and reservations file again if either file has changed."""
        versions = [(status.st_ino, status.st_mtime_ns) for status in map(Path.stat, self._files)]
        if versions != self._versions:
            settings, reservations = map(Path.read_text, self._files)
            self.subnets = [IPv6Network("/".join(parts)) for parts in _IPV6_RANGE.findall(settings)]
            if router := parse_router(self._instance.advertisements):  # A range has only the first /64.
                self.subnets = list(map(IPv6Network, router.subnets))
            self._lines = {line.partition(",")[0].lower(): line for line in reservations.splitlines()}
            self._versions = versions

    def ipv6_by_subnet(self, mac: bytes) -> list[list[IPv6Address]]:
        """Return the IPv6 addresses that are reserved for a MAC address."""
        addresses = [IPv6Address(text) for text in _IPV6_ADDRESS.findall(self._lines.get(mac.hex(":"), ""))]
        groups = ([address for address in addresses if address in subnet] for subnet in self.subnets)
        return [group for group in groups if group]

    def is_outdated(self, mac: bytes, address: bytes) -> bool:
        """Check whether a DHCP client uses an IPv4 address that differs from its reservation.

        Return False if the client's MAC address has no reservation.
        """
        line = self._lines.get(mac.hex(":"))
        return line is not None and str(IPv4Address(address)) not in line.split(",")
