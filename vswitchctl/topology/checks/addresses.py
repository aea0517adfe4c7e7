"""Checks of addresses: MACs, IPs, subnets, routes and MTUs."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache
from itertools import pairwise

from vswitchctl.model.document.spellings import as_numbers
from vswitchctl.model.topology import Namespace, split_end
from vswitchctl.topology.addresses.subnet_index import SubnetIndex, index_subnets
from vswitchctl.topology.checks.subject import Issue, Placed, Subject
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.nearest import list_some
from vswitchctl.topology.queries.routing import lone_gateways, routed_subnets

IPV6_MIN_MTU = 1280
"""RFC 8200 section 5: every link of IPv6 carries 1280 octets."""

AnyInterface = ipaddress.IPv4Interface | ipaddress.IPv6Interface
AnyNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network
AnyAddress = ipaddress.IPv4Address | ipaddress.IPv6Address


_SPECIAL = tuple(map(ipaddress.ip_network, ("0.0.0.0/32", "127.0.0.0/8", "224.0.0.0/4", "::/80", "ff00::/8")))
"""They hold all that `_is_special` finds: in ::/80 also IPv4-mapped addresses, from Python 3.13 on."""


@lru_cache(maxsize=4096)
def _network(text: str) -> AnyNetwork:
    return ipaddress.ip_network(text)


def _addresses(placed: Placed) -> Iterator[tuple[AnyInterface, Path]]:
    """Each address of an interface; its number is named only where there are several."""
    several = len(placed.interface.ip) > 1
    for number, text in enumerate(placed.interface.ip):
        path = (*placed.path, "ip", number) if several else (*placed.path, "ip")
        yield ipaddress.ip_interface(text), path


def _subnets(subject: Subject, placed: Placed) -> SubnetIndex:
    network = subject.network(placed.interface.network)
    return index_subnets(network.subnets if network else ())


def bond_hint(end: str, other: str) -> str:
    """What to do besides where two interfaces of one machine are to have the same MAC.

    Linux gives one to all NICs of an active-backup bond, unless fail_over_mac is set ("Bonding Driver
    Options" in Documentation/networking/bonding.rst).
    """
    if split_end(end)[0] != split_end(other)[0]:
        return ""
    return (
        " (for a bond inside the VM or namespace, set the bonding option fail_over_mac=active, so that "
        "each NIC keeps its own MAC address)"
    )


def unique_macs(subject: Subject) -> Iterator[Issue]:
    seen: dict[tuple[str, str], str] = {}
    for placed in subject.interfaces:
        mac = subject.topology.endpoint_mac(placed.end)
        key = (placed.interface.network, mac)
        if key in seen:
            message = f"MAC address {mac} is already used by endpoint '{seen[key]}' in network '{key[0]}'"
            path = (*placed.path, "mac") if placed.interface.mac else placed.path
            remedy = "choose another MAC address, or remove 'mac' to get a generated address"
            yield Issue(path, message, remedy + bond_hint(placed.end, seen[key]))
        seen.setdefault(key, placed.end)


def interface_addresses(subject: Subject) -> Iterator[Issue]:
    """Each address is unique in its network, a valid host address, and in a subnet of the network.

    One check for all of it: parsing an address takes longer than checking it.
    """
    seen: dict[tuple[str, str], str] = {}
    for placed in subject.interfaces:
        name, network = placed.interface.network, subject.network(placed.interface.network)
        keys = dict.fromkeys([(name, text.partition("/")[0]) for text in placed.interface.ip], placed.end)
        is_unique = len(keys) == len(placed.interface.ip) and seen.keys().isdisjoint(keys)
        if is_unique and network is not None and _are_inside(placed.interface.ip, network.subnets):
            seen.update(keys)
            continue
        subnets = _subnets(subject, placed)
        for (address, path), text in zip(_addresses(placed), placed.interface.ip, strict=True):
            ip = address.ip
            key = (name, text.partition("/")[0])  # the model has one spelling of each
            if key in seen:
                message = f"address {ip} is already used by endpoint '{seen[key]}' in network '{key[0]}'"
                yield Issue(path, message, "choose another address")
            seen.setdefault(key, placed.end)
            if _is_special(ip):
                what = "multicast" if ip.is_multicast else "loopback" if ip.is_loopback else "unspecified"
                yield Issue(
                    path, f"an interface cannot use the {what} address {ip}", "choose a unicast address"
                )
                continue
            around = subnets.find(ip)
            yield from _edge_of_subnet(address, around or address.network, path)
            if subnets.subnets and not ip.is_link_local:
                yield from _outside_subnets(subject, placed, address, path, around)


def _are_inside(addresses: Iterable[str], subnets: tuple[str, ...]) -> bool:
    """Whether each is between the first and last address of a usual subnet, and has its prefix length."""
    usual = _usual_subnets(subnets)
    for text in addresses:
        number, host_bits = as_numbers(text) or (0, 0)
        subnet = 6 if ":" in text else 4, number & ~host_bits, host_bits
        if subnet not in usual or not 0 < number & host_bits < host_bits:
            return False
    return True


@lru_cache(maxsize=4096)
def _usual_subnets(texts: tuple[str, ...]) -> frozenset[tuple[int, int, int]]:
    """(version, address, host mask) of each; of none where any overlap, or have special addresses."""
    subnets = [_network(text) for text in texts]
    spans = sorted(
        (one.version, int(one.network_address), int(one.hostmask)) for one in (*subnets, *_SPECIAL)
    )
    if any(a[0] == b[0] and a[1] | a[2] >= b[1] for a, b in pairwise(spans)):
        return frozenset()
    return frozenset((one.version, int(one.network_address), int(one.hostmask)) for one in subnets)


def subnets_disjoint(subject: Subject) -> Iterator[Issue]:
    """Subnets of a tenant do not overlap. Those of two tenants may: their traffic never meets."""
    tenants: dict[tuple[str, int], list[tuple[int, int, str, int]]] = {}
    for name, network in subject.topology.networks.items():
        for number, text in enumerate(network.subnets):
            subnet = _network(text)
            first, last = int(subnet.network_address), int(subnet.broadcast_address)
            tenants.setdefault((network.tenant, subnet.version), []).append((first, -last, name, number))
    order = {name: at for at, name in enumerate(subject.topology.networks)}
    for (tenant, _), subnets in tenants.items():
        widest: tuple[int, int, str, int] | None = None
        for subnet_ in sorted(subnets):
            if widest is None or subnet_[0] > -widest[1]:
                widest = subnet_
                continue
            earlier, later = sorted((widest, subnet_), key=lambda s: (order[s[2]], s[3]))
            yield _overlap(subject, tenant, earlier[2:], later[2:])


def _overlap(subject: Subject, tenant: str, earlier: tuple[str, int], later: tuple[str, int]) -> Issue:
    networks = subject.topology.networks
    ours, theirs = networks[later[0]].subnets[later[1]], networks[earlier[0]].subnets[earlier[1]]
    message = (
        f"subnet {ours} overlaps subnet {theirs} of network '{earlier[0]}', and both subnets belong to "
        f"tenant '{tenant}'"
    )
    return Issue(
        ("networks", later[0], "subnets", later[1]),
        message,
        "choose a subnet that does not overlap the tenant's other subnets",
    )


def subnets_usable(subject: Subject) -> Iterator[Issue]:
    for name, network in subject.topology.networks.items():
        for number, text in enumerate(network.subnets):
            subnet = _network(text)
            if subnet.is_multicast or subnet.is_loopback:
                what = "multicast" if subnet.is_multicast else "loopback"
                yield Issue(
                    ("networks", name, "subnets", number),
                    f"subnet {text} is in the {what} address range",
                    "choose a unicast subnet",
                )


def _is_special(ip: AnyAddress) -> bool:
    return ip.is_multicast or ip.is_unspecified or ip.is_loopback


def _edge_of_subnet(address: AnyInterface, subnet: AnyNetwork, path: Path) -> Iterator[Issue]:
    """RFC 1122 3.2.1.3; RFC 3021 (a /31 has neither); RFC 4291 2.6.1 (the subnet-router anycast address)."""
    if subnet.prefixlen >= subnet.max_prefixlen - 1:
        return
    if address.ip == subnet.network_address:
        message = f"address {address.ip} is the network address of subnet {subnet}"
        yield Issue(path, message, f"choose a host address, for example {subnet.network_address + 1}")
    elif subnet.version == 4 and address.ip == subnet.broadcast_address:
        message = f"address {address.ip} is the broadcast address of subnet {subnet}"
        yield Issue(path, message, f"choose a host address, for example {subnet.network_address + 1}")


def _outside_subnets(
    subject: Subject, placed: Placed, address: AnyInterface, path: Path, around: AnyNetwork | None
) -> Iterator[Issue]:
    """Where a network declares subnets, its interfaces have addresses of them (or link-local ones)."""
    if around is None:
        listed = list_some(_subnets(subject, placed).subnets)
        message = f"address {address.ip} is outside the subnets of network '{placed.interface.network}'"
        yield Issue(path, message, f"choose an address in one of these subnets: {listed}")
        return
    length = address.network.prefixlen
    if length == around.prefixlen:
        return
    if length != address.max_prefixlen:
        message = f"prefix length /{length} differs from the prefix length of subnet {around}"
        yield Issue(path, message, f"write {address.ip}/{around.prefixlen}", "warning")
    elif _is_cut_off(subject, placed, around):
        message = (
            f"the namespace cannot reach its neighbors. Address {address} has a /32 or /128 prefix, so the "
            f"namespace needs a gateway to send packets. Subnet {around} has no gateway"
        )
        yield Issue(path, message, f"write {address.ip}/{around.prefixlen}", "warning")


def _is_cut_off(subject: Subject, placed: Placed, subnet: AnyNetwork) -> bool:
    """Whether a namespace's /32 or /128 has no other on-link address, in a subnet without a gateway."""
    network = subject.network(placed.interface.network)
    return (
        isinstance(placed.node, Namespace)
        and network is not None
        and subnet.version not in _on_link_versions(placed.interface.ip)
        and subnet not in routed_subnets(network)
    )


@lru_cache(maxsize=16)
def _on_link_versions(addresses: tuple[str, ...]) -> frozenset[int]:
    """Return the IP versions in which an interface has an address that is not a /32 or /128."""
    parsed = map(ipaddress.ip_interface, addresses)
    return frozenset(address.version for address in parsed if address.network.num_addresses > 1)


def routes(subject: Subject) -> Iterator[Issue]:
    for name, node in subject.topology.nodes.items():
        if isinstance(node, Namespace) and node.routes:
            yield from _routes_of(
                name, node, {gateway for _, gateway in lone_gateways(subject.topology, node)}
            )


def _routes_of(name: str, node: Namespace, gateways: Collection[str]) -> Iterator[Issue]:
    """gateways: those that are on-link at an interface without being in its subnet."""
    own = [ipaddress.ip_interface(text) for interface in node.interfaces.values() for text in interface.ip]
    own_addresses, on_link = {address.ip for address in own}, SubnetIndex(address.network for address in own)
    seen: set[str] = set()
    for number, route in enumerate(node.routes):
        path: Path = ("nodes", name, "routes", number)
        if route.to in seen:
            yield Issue(
                (*path, "to"),
                f"the namespace already has a route to destination {route.to}",
                (
                    "remove one of the two routes, because the kernel accepts only one route for each "
                    "destination"
                ),
            )
        seen.add(route.to)
        via, to = ipaddress.ip_address(route.via), _network(route.to)
        if via.version != to.version:
            remedy = (
                "write '::/0' for the IPv6 default route"
                if to.prefixlen == 0
                else "use the same IP version for the destination and the next hop"
            )
            yield Issue(
                (*path, "via"),
                (
                    f"next hop {route.via} is an IPv{via.version} address, but destination {to} is an "
                    f"IPv{to.version} subnet"
                ),
                remedy,
            )
        elif via in own_addresses:
            yield Issue(
                (*path, "via"),
                f"next hop {route.via} is this namespace's own address",
                "set 'via' to the address of a router",
            )
        elif route.via not in gateways and on_link.find(via) is None:
            yield Issue(
                (*path, "via"),
                f"next hop {route.via} is not in the subnet of any interface of namespace '{name}'",
                _reachable(own, via.version),
            )


def _reachable(own: list[AnyInterface], version: int) -> str:
    reached = [address.network for address in own if address.version == version]
    return (
        f"choose a next hop in one of these subnets: {list_some(reached)}"
        if reached
        else f"first add an IPv{version} address to an interface of the namespace"
    )


def mtus(subject: Subject) -> Iterator[Issue]:
    fitting = network_mtus(subject.topology) if not subject.lacks("hosts") else {}
    for placed in subject.interfaces:
        name, mtu = placed.interface.network, placed.interface.mtu
        network = subject.network(name)
        if network is None or mtu is None:
            continue
        path = (*placed.path, "mtu")
        if mtu > network.mtu:
            message = f"MTU {mtu} is larger than the MTU of network '{name}', which is {network.mtu}"
            yield Issue(
                path,
                message,
                f"set the interface's 'mtu' to at most {network.mtu}, or raise the network's 'mtu'",
            )
        elif mtu > (most := fitting.get(name, mtu)):
            message = (
                f"MTU {mtu} is too large for the tunnels between the hosts, which carry packets of at most "
                f"{most} bytes"
            )
            yield Issue(path, message, "remove 'mtu' from the interface, or raise the 'mtu' of the hosts")
        elif mtu < min(network.mtu, most):
            message = (
                f"MTU {mtu} is smaller than the MTU of network '{name}', which is {network.mtu}, so larger "
                "frames to this interface are lost"
            )
            yield Issue(path, message, "use the same MTU for all interfaces of a network", "warning")


def ipv6_mtus(subject: Subject) -> Iterator[Issue]:
    """Below an MTU of 1280 the kernel turns IPv6 off on the device, and its addresses vanish."""
    for name, network in subject.topology.networks.items():
        if network.mtu < IPV6_MIN_MTU and any(":" in subnet for subnet in network.subnets):
            message = f"MTU {network.mtu} is too small for the IPv6 subnets of this network"
            yield Issue(
                ("networks", name, "mtu"),
                message,
                f"set 'mtu' to at least {IPV6_MIN_MTU}, the minimum for IPv6 (RFC 8200)",
            )
    for placed in subject.interfaces:
        if (
            not any(":" in text for text in placed.interface.ip)
            or subject.network(placed.interface.network) is None
        ):
            continue
        mtu = subject.topology.endpoint_mtu(placed.end)
        if mtu < IPV6_MIN_MTU:
            path = (*placed.path, "mtu") if placed.interface.mtu else (*placed.path, "ip")
            message = f"MTU {mtu} is too small for the IPv6 address of endpoint '{placed.end}'"
            yield Issue(
                path, message, f"set 'mtu' to at least {IPV6_MIN_MTU}, the minimum for IPv6 (RFC 8200)"
            )
