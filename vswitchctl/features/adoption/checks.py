"""Validate the networks that take the VMs of an existing libvirt network or Linux bridge."""

from collections.abc import Iterator
from ipaddress import ip_address, ip_network

from vswitchctl.model.document.networks import Network
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.adopted import (
    REPLACE_LIBVIRTS_SERVICE,
    adopted_networks,
    find_external_bridge,
)
from vswitchctl.topology.queries.assigned_addresses import list_assigned
from vswitchctl.topology.queries.routing import find_router


def check_adopted(subject: Subject) -> Iterator[Issue]:
    for name in adopted_networks(subject.topology):
        network = subject.topology.networks[name]
        find_mistakes = _find_network_mistakes if network.libvirt else _find_bridge_mistakes
        for message, remedy in find_mistakes(subject, name, network):
            yield Issue(("networks", name, "adopted"), message, remedy)


def _find_bridge_mistakes(subject: Subject, name: str, network: Network) -> Iterator[tuple[str, str]]:
    if network.host_ip is not None:
        yield "the network does not say which libvirt network it adopts", "add 'libvirt: NAME'"
    if not subject.lacks("nodes") and not find_external_bridge(subject.topology, name):
        yield (
            "the network has neither a libvirt network nor a Linux bridge from which its VMs come",
            f"add 'libvirt: NAME', or a node such as: br0: {{kind: linux-bridge, external: true, "
            f"network: {name}, bridge: BRIDGE}}",
        )


def _find_network_mistakes(subject: Subject, name: str, network: Network) -> Iterator[tuple[str, str]]:
    if len(subject.topology.hosts) > 1:
        yield "an adopted libvirt network exists on one host only", "give it a topology of its own"
    if network.dhcp is not None and network.host_ip is None:
        yield (
            "the DHCP and DNS service takes the place of libvirt's, so it needs the host's address",
            REPLACE_LIBVIRTS_SERVICE,
        )
    router = find_router(subject.topology, name)
    if router is not None and not network.gateway and any(forward.check for forward in router.forwards):
        yield (
            "the router sends its health checks from an address of its own, but has none in this network",
            "add 'subnets', and a 'gateway' address that libvirt does not lease",
        )
    if network.host_ip is None:
        return
    if not any(ip_address(network.host_ip) in ip_network(subnet) for subnet in network.subnets):
        yield f"address {network.host_ip} is not in any subnet of this network", "add its subnet to 'subnets'"
    used = [*network.gateway, *list_assigned(network)]
    for placed in subject.interfaces:
        if placed.interface.network == name:
            used += placed.interface.bare_ips
    if network.host_ip in used:
        yield f"the host keeps {network.host_ip}", "give the network's gateway and endpoints other addresses"


HOOKS = CheckHooks(layout=(check_adopted,))
