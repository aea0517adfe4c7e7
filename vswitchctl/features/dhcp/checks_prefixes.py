"""Check that no two interfaces have their addresses in one /64 of a divided subnet."""

from collections.abc import Iterator
from ipaddress import IPv6Network

from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.queries.own_prefixes import HOST_BITS, Division, division_of


def check_own_prefixes(subject: Subject) -> Iterator[Issue]:
    divisions = {name: division_of(network) for name, network in subject.topology.networks.items()}
    divided = {name: division for name, division in divisions.items() if division.subnets}
    if not divided:
        return
    owners: dict[tuple[str, str], tuple[str, str]] = {}
    for path, user, network, texts in _list_users(subject, divided):
        for address in map(strip_prefix_length, texts):
            prefix = divided[network].find_prefix(address)
            if not prefix:
                continue
            owner, owners_address = owners.setdefault((network, prefix), (user, address))
            if owner != user and owners_address != address:  # Other checks report an equal address.
                shared = _first_prefix(divided[network], address)
                yield Issue(
                    path,
                    f"address {address} lies in {prefix}, which {owner} has for itself",
                    f"choose an address in an unused /64, or in the shared {shared}, which has no SLAAC",
                )


def _list_users(
    subject: Subject, networks: dict[str, Division]
) -> Iterator[tuple[Path, str, str, tuple[str, ...]]]:
    """Yield the path, the description, the network and the addresses of each user of addresses."""
    for name in networks:
        for entry, addresses in subject.topology.networks[name].addresses.items():
            yield ("networks", name, "addresses", entry), f"VM '{entry}'", name, addresses
    for placed in subject.interfaces:
        interface = placed.interface
        if interface.network in networks:
            yield (*placed.path, "ip"), f"endpoint '{placed.end}'", interface.network, interface.ip


def _first_prefix(division: Division, address: str) -> IPv6Network:
    number = division.find_number(address)
    first = next(numbers.start for numbers in division.subnets if number in numbers)
    return IPv6Network((first << HOST_BITS, 64))
