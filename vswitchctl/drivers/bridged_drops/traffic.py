"""Describe the packets inside a Linux bridge, and decide the conditions that they share."""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import Final, Literal, NamedTuple

from vswitchctl.drivers.firewall_chains import Chain

type Match = bool | None
"""True if all packets meet a condition, False if none does, and None if some may."""

type Verdict = Literal["accept", "drop", "return", "jump", "goto"]

_FIRST_GROUP: Final = {4: int(ip_address("224.0.0.0")), 6: int(ip_address("ff00::"))}
"""The multicast addresses and the limited broadcast address lie above all others."""


class Step(NamedTuple):
    """The effect of a rule on some traffic. `text` changes only if the effect may have changed."""

    match: Match
    verdict: Verdict
    text: str
    target: Chain | None = None
    names_address: bool = False


class Traffic(NamedTuple):
    """The packets between the addresses of a subnet, except those in `elsewhere`, such as the host's own.

    If the subnet `is_guessed`, the VMs may not use it, so only a rule that names an address counts.
    """

    bridge: str
    ports: frozenset[str]
    subnet: IPv4Network | IPv6Network
    elsewhere: tuple[IPv4Network | IPv6Network, ...] = ()
    is_guessed: bool = False
    state: str = "new"

    def match_bridge(self, patterns: Iterable[str]) -> Match:
        return any(fnmatchcase(self.bridge, pattern) for pattern in patterns)

    def match_ports(self, patterns: list[str]) -> Match:
        named = [port for port in self.ports if any(fnmatchcase(port, pattern) for pattern in patterns)]
        if not named:
            return False
        return True if len(named) == len(self.ports) else None

    def match_span(self, first: int, last: int, *, is_destination: bool) -> Match:
        """Decide whether an address lies between two others, which are given as numbers."""
        if is_destination and first >= _FIRST_GROUP[self.subnet.version]:
            return None  # The machines also reach each other through groups.
        start, end = _span(self.subnet)
        if first <= start and end <= last:
            return True
        if last < start or end < first:
            return False
        excluded = (_span(prefix) for prefix in self.elsewhere if prefix.version == self.subnet.version)
        return False if any(low <= first and last <= high for low, high in excluded) else None


def _span(prefix: IPv4Network | IPv6Network) -> tuple[int, int]:
    return int(prefix.network_address), int(prefix.broadcast_address)


def negate(match: Match) -> Match:
    return None if match is None else not match


def match_all(matches: Iterable[Match]) -> Match:
    found = set(matches)
    if False in found:
        return False
    return None if None in found else True


def match_any(matches: Iterable[Match]) -> Match:
    return negate(match_all(map(negate, matches)))
