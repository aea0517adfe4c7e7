"""One rule of nftables or iptables, in a form that is common to both."""

import re
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, Final, NamedTuple

from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.through_host.routes import Address

Conditions = dict[str, list[Any]]
"""The values that a rule demands or excludes for each field, as in {'tcp dport': [80, 443]}."""

_ANY_ADDRESS: Final = "0.0.0.0/0"
_IPV4_ADDRESS: Final = re.compile(r"\d+\.\d+\.\d+\.\d+")


class Packets(NamedTuple):
    """The packets that arrive by a device. Without a subnet or an address, they can have any."""

    device: str
    sources: IPv4Network | IPv6Network | None = None
    destination: Address | None = None


class NatRule(NamedTuple):
    """A rule that changes the destination, jumps to another chain, or exempts packets from later rules."""

    chain: Chain
    wanted: Conditions
    unwanted: Conditions
    target: str = ""
    """The text that has the new destination, or '' if the rule leads to the host itself."""
    jump: Chain | None = None
    exempts: bool = False
    is_plain: bool = False
    """Whether only the device, the destination and the protocol decide if the rule applies."""

    def admits(self, packets: Packets) -> bool:
        """Check whether the rule may match any of the packets."""
        if packets.sources is not None and not self._admits_sources(packets.sources):
            return False
        if packets.destination is not None and not self._admits_destination(packets.destination):
            return False
        return self._admits_device(packets.device)

    def admits_protocol(self, protocol: str) -> bool:
        headers = {field.partition(" ")[0] for field in self.wanted}
        others = {"tcp", "udp", "sctp", "icmp", "icmpv6"} - {protocol}
        return protocol in self.wanted.get("l4proto", [protocol]) and headers.isdisjoint(others)

    def list_targets(self) -> list[Address]:
        """Return the IPv4 addresses that the rule names as new destinations.

        `target` is an option of iptables, the JSON of an nftables expression, or the text of an anonymous
        chain. These share no structure, but all spell an address alike, so it is searched for as text.
        """
        return [ip_address(text) for text in _IPV4_ADDRESS.findall(self.target)]

    def _admits_device(self, device: str) -> bool:
        names = map(str, self.wanted.get("iifname", self.wanted.get("iif", ["*"])))
        excluded = map(str, self.unwanted.get("iifname", self.unwanted.get("iif", ())))
        if any(fnmatchcase(device, name) for name in excluded):
            return False
        return any(fnmatchcase(device, name) for name in names)

    def _admits_sources(self, subnet: IPv4Network | IPv6Network) -> bool:
        first, last = int(subnet[0]), int(subnet[-1])
        excluded = map(_read_addresses, self.unwanted.get("ip saddr", ()))
        if any(first in span and last in span for span in excluded):
            return False
        wanted = map(_read_addresses, self.wanted.get("ip saddr", [_ANY_ADDRESS]))
        return any(span.start <= last and first < span.stop for span in wanted)

    def _admits_destination(self, address: Address) -> bool:
        excluded = map(_read_addresses, self.unwanted.get("ip daddr", ()))
        if any(int(address) in span for span in excluded):
            return False
        wanted = map(_read_addresses, self.wanted.get("ip daddr", [_ANY_ADDRESS]))
        return any(int(address) in span for span in wanted)

    def narrow(self, earlier: NatRule) -> NatRule:
        """Add the conditions that a packet must have met on its way to this rule."""
        unwanted = dict(self.unwanted)
        for field, values in earlier.unwanted.items():
            unwanted[field] = [*unwanted.get(field, ()), *values]
        is_plain = self.is_plain and earlier.is_plain
        return self._replace(wanted=earlier.wanted | self.wanted, unwanted=unwanted, is_plain=is_plain)


def _read_addresses(value: Any) -> range:
    """Return the numbers of the addresses in a prefix or a range. Anything else may be any address."""
    match value:
        case {"range": [first, last]}:
            return range(int(ip_address(first)), int(ip_address(last)) + 1)
        case {"prefix": prefix}:
            value = "{addr}/{len}".format_map(prefix)
    try:
        network = ip_network(value)
    except ValueError:  # A map can have a wildcard, and iptables accepts a mask with gaps.
        network = ip_network(_ANY_ADDRESS)
    return range(int(network[0]), int(network[-1]) + 1)
