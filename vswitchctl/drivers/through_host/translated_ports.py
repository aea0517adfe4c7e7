"""List what the host's firewall already forwards, and where to.

`foreign_nat/` reads the rules of nftables and iptables into a common form, and finds those that a packet can
reach. A rule's `wanted` and `unwanted` values are its conditions, such as {'tcp dport': [80, 443]}.
"""

from collections.abc import Collection, Iterator
from ipaddress import IPv4Network, IPv6Network
from itertools import product
from operator import attrgetter
from typing import Any, NamedTuple

from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.through_host.foreign_nat.rule import NatRule, Packets
from vswitchctl.drivers.through_host.foreign_nat.ways import list_nat_rules
from vswitchctl.drivers.through_host.routes import Address


class TranslatedPorts(NamedTuple):
    protocol: str
    ports: range
    chain: Chain


def list_translated_ports(
    addresses: Collection[Address], devices: Collection[str]
) -> Iterator[TranslatedPorts]:
    """Yield the ports whose destination a foreign rule changes, if they arrive at an address by a device."""
    packets = [Packets(device, destination=address) for device, address in product(devices, addresses)]
    for rule in list_nat_rules(packets):
        for protocol in filter(rule.admits_protocol, ("tcp", "udp")):
            for ports in _list_ports(rule, protocol):
                yield TranslatedPorts(protocol, ports, rule.chain)


def translates_into(subnet: IPv4Network | IPv6Network, device: str) -> bool:
    """Check whether a DNAT rule may lead from a device into a subnet."""
    for rule in list_nat_rules([Packets(device, sources=subnet)]):
        if any(target in subnet for target in rule.list_targets()):
            return True
    return False


def _list_ports(rule: NatRule, protocol: str) -> Iterator[range]:
    """Yield the ports that a rule forwards. One that names none counts only if it is certain to apply."""
    unnamed = [{"range": (0, 65535)}] if rule.is_plain else []
    named = rule.wanted.get(f"{protocol} dport", rule.wanted.get("th dport", unnamed))
    excluded = [*rule.unwanted.get(f"{protocol} dport", ()), *rule.unwanted.get("th dport", ())]
    gaps = sorted(map(_read_ports, excluded), key=attrgetter("start"))
    for ports in map(_read_ports, named):
        start = ports.start
        for gap in gaps:
            yield range(start, min(gap.start, ports.stop))
            start = max(start, gap.stop)
        yield range(start, ports.stop)


def _read_ports(value: Any) -> range:
    match value:
        case int():
            return range(value, value + 1)
        case {"range": [first, last]}:
            return range(first, last + 1)
    return range(0)
