"""Choose addresses for a new topology: the router's outside address, and unused subnets for the VMs."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from itertools import chain, islice
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.starter.request import Request

PRIVATE_RANGES: Final = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
"""The private IPv4 address ranges of RFC 1918."""

EXAMPLE_SUBNETS: Final = tuple(map(IPv4Network, ("198.51.100.0/24", "203.0.113.0/24", "192.0.2.0/24")))
"""RFC 5737 reserves these subnets for documentation."""

MIN_ROUTE_PREFIX: Final = 8
"""When `init` looks for unused subnets, it ignores routes with a prefix shorter than this length.

A very broad route, such as a VPN's 0.0.0.0/1, is effectively a default route.
"""


@dataclass(frozen=True, slots=True)
class Outside:
    """The router's outside address and next hop, with notes about the values that the user must check."""

    address: IPv4Interface
    next_hop: IPv4Address
    subnet_check: str = ""
    next_hop_check: str = ""


def choose_outside(request: Request, host: HostNetwork) -> Outside | None:
    """Return the virtual router's address and next hop in the external network.

    Return None unless the user has given the address, because only the user knows which ones are free. Raise
    UserError if the options are inconsistent.
    """
    address = request.outside_address
    if address is None:
        return None
    subnet = _requested_subnet(address, request.outside_prefix, host)
    next_hop = request.next_hop or _known_next_hop(subnet, host)
    next_hop_check = ""
    if next_hop is None:
        next_hop = next(candidate for candidate in subnet.hosts() if candidate != address)
        next_hop_check = (
            f"The next hop {next_hop} is a guess. Check that this address is the router of the subnet "
            f"{subnet}."
        )
    _check_addresses(subnet, address, next_hop, host)
    return Outside(IPv4Interface((address, subnet.prefixlen)), next_hop, next_hop_check=next_hop_check)


def example_outside(host: HostNetwork) -> Outside:
    """Return a placeholder router address and next hop (RFC 5737), which the user must replace."""
    subnet = example_subnet(host)
    return Outside(
        address=IPv4Interface((subnet[10], subnet.prefixlen)),
        next_hop=subnet[1],
        subnet_check=(
            f"The subnet {subnet} is an example. Change the subnet, the router's address {subnet[10]} and "
            f"the next hop {subnet[1]} to your site's values. Until then, the VMs do not reach the outside."
        ),
    )


def example_subnet(host: HostNetwork, taken: Sequence[IPv4Network] = ()) -> IPv4Network:
    """Return a documentation subnet (RFC 5737) to use as a placeholder.

    If possible, the subnet overlaps neither the host's subnets nor the subnets in `taken`.
    """
    unused = _unused_subnets(EXAMPLE_SUBNETS, [*taken, *_host_subnets(host)])
    return next(unused, EXAMPLE_SUBNETS[-1])


def inside_subnets(count: int, host: HostNetwork, taken: Sequence[IPv4Network]) -> list[IPv4Network]:
    """Choose private /24 subnets for the VMs.

    The chosen subnets do not overlap the host's subnets, the host's routes or the subnets in `taken`.
    """
    candidates = chain(
        # Try 10.1.0.0/24, 10.2.0.0/24 and so on, and then every /24 of the other two private ranges.
        (IPv4Network(f"10.{number}.0.0/24") for number in range(1, 256)),
        *(private.subnets(new_prefix=24) for private in PRIVATE_RANGES[1:]),
        # A VPN may occupy all private ranges, so try the carrier-grade NAT range (RFC 6598) last.
        IPv4Network("100.64.0.0/16").subnets(new_prefix=24),
    )
    subnets = list(islice(_unused_subnets(candidates, [*taken, *_host_subnets(host)]), count))
    if len(subnets) < count:
        raise UserError(
            "cannot choose a subnet for the VMs, because the host's routes cover all private addresses",
            "run init on another host, and then edit the subnets in the file",
        )
    return subnets


def _unused_subnets(candidates: Iterable[IPv4Network], taken: Sequence[IPv4Network]) -> Iterator[IPv4Network]:
    return (subnet for subnet in candidates if not any(map(subnet.overlaps, taken)))


def _host_subnets(host: HostNetwork) -> list[IPv4Network]:
    routed = [route.destination for route in host.routes if route.destination.prefixlen >= MIN_ROUTE_PREFIX]
    return [*(address.network for address in host.addresses), *routed]


def _requested_subnet(address: IPv4Address, prefix: int | None, host: HostNetwork) -> IPv4Network:
    """Return the subnet of the router's outside address."""
    if prefix is not None:
        return IPv4Interface((address, prefix)).network
    host_subnets = (host_address.network for host_address in host.addresses)
    subnet = next((candidate for candidate in host_subnets if address in candidate), None)
    if subnet is None or subnet.prefixlen == 32:
        raise UserError(
            (
                f"the subnet of the address {address} is unknown, because this host has no address in that "
                "subnet"
            ),
            "give the router's address with its prefix length, like --outside-address 192.0.2.10/24",
        )
    return subnet


def _default_gateway_in(subnet: IPv4Network, host: HostNetwork) -> IPv4Address | None:
    for route in host.default_routes:
        if route.next_hop is not None and route.next_hop in subnet:
            return route.next_hop
    return None


def _known_next_hop(subnet: IPv4Network, host: HostNetwork) -> IPv4Address | None:
    """Return the address of a subnet's gateway, or None if the gateway is unknown.

    Use the host's default gateway if it is in the subnet. Otherwise, if the subnet is on a Linux bridge such
    as virbr0, assume that the host itself is the gateway.
    """
    router = _default_gateway_in(subnet, host)
    if router is not None:
        return router
    for interface in host.interfaces:
        if interface.kind == "bridge":
            for address in interface.addresses:
                if address.ip in subnet:
                    return address.ip
    return None


def _check_addresses(
    subnet: IPv4Network, address: IPv4Address, next_hop: IPv4Address, host: HostNetwork
) -> None:
    if next_hop not in subnet:
        raise UserError(
            f"--next-hop: {next_hop} is not in the outside subnet {subnet}",
            "give a next hop in the outside subnet, or correct --outside-address",
        )
    if address == next_hop or address in (host_address.ip for host_address in host.addresses):
        owner = "the next hop" if address == next_hop else "this host"
        raise UserError(
            f"--outside-address: {address} is the address of {owner}",
            f"give the router an unused IP address in the subnet {subnet}",
        )
