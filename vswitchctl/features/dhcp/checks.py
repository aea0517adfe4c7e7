"""Checks of `dhcp`: the service has an address in the network that nothing else has."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address, ip_interface, ip_network

from vswitchctl.features.dhcp import checks_clients, checks_values
from vswitchctl.model.topology import Uplink
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.dhcp import service_addresses
from vswitchctl.topology.queries.routing import AnyAddress, router_of


def services(subject: Subject) -> Iterator[Issue]:
    """The network has subnets, and `address` is in one of them."""
    routed = router_of(subject.topology)
    for name, network in subject.topology.networks.items():
        if network.dhcp is None:
            continue
        path = ("networks", name, "dhcp")
        if not network.subnets:
            yield Issue(
                path,
                "the network has no subnets, so DHCP has no addresses to assign",
                "add 'subnets' to the network",
            )
        for key, own in (("address", network.dhcp.address), ("gateway", network.dhcp.gateway)):
            if own is not None and not any(ip_address(own) in ip_network(text) for text in network.subnets):
                yield Issue(
                    (*path, key),
                    f"address {own} is not in any subnet of this network",
                    "choose an address in one of the network's subnets",
                )
        if network.dhcp.gateway is not None and network.gateway and name in routed:
            message = (
                "'dhcp.gateway' conflicts with the network's own 'gateway', because both keys set the "
                "default gateway of the DHCP clients"
            )
            yield Issue((*path, "gateway"), message, "remove one of the two settings")


def addresses_free(subject: Subject) -> Iterator[Issue]:
    """No endpoint has the service's address, nor serves DHCP itself."""
    taken: dict[tuple[str, AnyAddress], bool] = {
        (name, one.address): one.routed
        for name, network in subject.topology.networks.items()
        if network.dhcp is not None
        for one in service_addresses(subject.topology, name)
    }
    for placed in subject.interfaces if taken else ():
        interface = placed.interface
        for text in interface.ip:
            address = ip_interface(text).ip
            if taken.get((interface.network, address)) is False:
                yield Issue(
                    (*placed.path, "ip"),
                    f"address {address} is used by the DHCP server of network '{interface.network}'",
                    (
                        "choose another address, or change the DHCP server's address with 'dhcp: {address: "
                        "...}' in the network"
                    ),
                )
        network = subject.topology.networks.get(interface.network)
        if interface.dhcp_server and network is not None and network.dhcp is not None:
            message = (
                f"endpoint '{placed.end}' cannot be a DHCP server, because vswitchctl already provides DHCP "
                f"in network '{interface.network}' (the key 'dhcp' is set)"
            )
            yield Issue((*placed.path, "dhcp_server"), message, "remove one of the two settings")


def shared_with_machines(subject: Subject) -> Iterator[Issue]:
    """A warning where undeclared machines, behind an uplink, may have the address that was chosen."""
    outside = {
        network
        for node in subject.topology.nodes.values()
        if isinstance(node, Uplink)
        for network in (node.network, *node.trunk)
    }
    for name, network in subject.topology.networks.items():
        if network.dhcp is None or network.dhcp.address is not None or name not in outside:
            continue
        for one in service_addresses(subject.topology, name):
            if one.address.version == 4 and not one.routed:
                yield Issue(
                    ("networks", name, "dhcp"),
                    (
                        f"the DHCP server uses address {one.address}, which a device behind the uplink may "
                        "already use"
                    ),
                    "set 'dhcp: {address: ...}' to an address that you know is unused",
                    "warning",
                )


def unserved(subject: Subject) -> Iterator[Issue]:
    """A warning for endpoints of networks with `dhcp` that get nothing by it."""
    linux = dict(subject.behind_linux_bridges)
    for placed in subject.interfaces:
        network = subject.network(placed.interface.network)
        if network is None or network.dhcp is None or not network.subnets:
            continue
        if placed.end in linux:
            message = (
                f"the DHCP server does not serve endpoint '{placed.end}', because the endpoint is linked to "
                f"Linux bridge '{linux[placed.end]}'"
            )
            yield Issue(placed.path, message, "link the endpoint to an Open vSwitch bridge", "warning")
        elif not placed.interface.ip and placed.interface.chosen is None:
            message = (
                f"endpoint '{placed.end}' gets no address from DHCP, because the topology declares no "
                "address for the endpoint"
            )
            yield Issue(
                placed.path,
                message,
                "set 'ip' to an address, or write 'ip: auto' to assign an address automatically",
                "warning",
            )


HOOKS = CheckHooks(
    layout=(
        services,
        addresses_free,
        shared_with_machines,
        unserved,
        checks_clients.settings_apply,
        checks_clients.resolvers,
        checks_clients.next_hops,
        checks_clients.names_and_addresses,
    ),
    tightened=(checks_values.unservable,),
)
