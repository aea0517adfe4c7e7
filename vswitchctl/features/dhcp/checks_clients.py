"""Check for DHCP and DNS settings that dnsmasq accepts, but that do not have the intended effect."""

from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from ipaddress import IPv4Address
from typing import Final

from vswitchctl.model.concerns import concerning
from vswitchctl.topology.addresses.ranges import Span, SpanSet
from vswitchctl.topology.addresses.subnet_index import index_subnets
from vswitchctl.topology.checks.automatic_addresses import physical_networks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.dhcp import (
    MAX_IPV6_LEASES,
    dhcp_settings,
    has_default_route,
    host_name,
)
from vswitchctl.topology.queries.routing import router_of

_ON_LINK: Final = str(IPv4Address(0))
"""This next hop means that the destination is on the client's own link (RFC 3442)."""


def check_settings_apply(subject: Subject) -> Iterator[Issue]:
    """Check that the DHCP settings of port groups and interfaces can take effect."""
    for path, name, settings in dhcp_settings(subject.topology):
        network = subject.network(name)
        if network is None:
            continue
        if network.dhcp is None:
            yield Issue(
                path,
                f"these settings have no effect, because network '{name}' has no DHCP service",
                "add 'dhcp: true' to the network, or remove the settings",
                # Only warn about an interface's unused DHCP settings, as older releases allowed them.
                "warning" if path[0] == "nodes" else "error",
                concerning("no-dhcp", name),
            )
        elif (
            has_default_route(network, settings) != has_default_route(network, None)
            and name in router_of(subject.topology)
            and any(":" in gateway for gateway in network.gateway)
        ):
            yield Issue(
                (*path, "default_route"),
                f"this key affects only IPv4, because all endpoints of network '{name}' receive the same "
                "IPv6 router advertisements",
                "set 'default_route' for the whole network, or configure the IPv6 default route in the VM",
                "warning",
                concerning("ipv6-default-route", name),
            )


def resolvers(subject: Subject) -> Iterator[Issue]:
    """Warn if an upstream DNS resolver has an address in one of the tenant's virtual networks.

    The host itself sends the queries to the resolver, and the host normally has no route into a virtual
    network.
    """
    subnets = defaultdict[str, list[str]](list)
    physical = physical_networks(subject.topology)
    for name, network in subject.topology.networks.items():
        if name not in physical:
            subnets[network.tenant] += network.subnets
    spans_of = cache(lambda tenant: SpanSet(map(Span.of, subnets[tenant])))
    for name, network in subject.topology.networks.items():
        if not network.dhcp:
            continue
        for resolver in network.dhcp.resolvers or ():
            if resolver not in ("host", network.host_ip) and spans_of(network.tenant).overlapping(
                Span.of(resolver)
            ):
                example = "IPV4_ADDRESS" if ":" in resolver else resolver
                yield Issue(
                    ("networks", name, "dhcp", "resolvers"),
                    f"resolver {resolver} is in a subnet of tenant '{network.tenant}', but DNS queries are "
                    "forwarded from the host, which normally cannot reach that subnet",
                    f"to let clients query this server directly, write 'options: {{6: {example}}}' instead",
                    "warning",
                    concerning("inside-resolver", resolver),
                )


def check_next_hops(subject: Subject) -> Iterator[Issue]:
    """Warn of DHCP routes whose next hop a client cannot reach directly."""
    for name, network in subject.topology.networks.items():
        if network.dhcp is None or not network.dhcp.routes:
            continue
        subnets = index_subnets(network.subnets)
        on_link = SpanSet(Span.of(route.to) for route in network.dhcp.routes if route.via == _ON_LINK)
        for via in dict.fromkeys(route.via for route in network.dhcp.routes if route.via != _ON_LINK):
            if not list(subnets.positions(*Span.of(via))) and not on_link.overlapping(Span.of(via)):
                yield Issue(
                    ("networks", name, "dhcp", "routes"),
                    f"clients cannot use next hop {via}, because it is not in any subnet of this network",
                    "choose a next hop in one of the network's subnets",
                    "warning",
                    concerning("distant-next-hop", via),
                )


def check_names_and_addresses(subject: Subject) -> Iterator[Issue]:
    """Warn if two nodes have the same DNS name, or an interface has too many addresses for DHCPv6."""
    holders: dict[tuple[str, str], str] = {}
    for placed in subject.interfaces:
        network = subject.network(placed.interface.network)
        if network is None or network.dhcp is None:
            continue
        node = str(placed.path[1])  # The path is ('nodes', NODE, 'interfaces', INTERFACE).
        holder = holders.setdefault((placed.interface.network, host_name(node)), node)
        if holder != node:
            message = (
                f"node '{node}' gets no DNS name, because node '{holder}' has the name '{host_name(node)}'"
            )
            yield Issue(
                placed.path,
                message,
                "rename one of the two nodes",
                "warning",
                concerning("dns-name-taken", node, holder),
            )
        if sum(":" in address for address in placed.interface.ip) > MAX_IPV6_LEASES:
            message = f"DHCPv6 ignores all but the last {MAX_IPV6_LEASES} IPv6 addresses of an interface"
            yield Issue(
                (*placed.path, "ip"),
                message,
                "configure the other addresses in the VM",
                "warning",
                concerning("too-many-leases"),
            )
