"""Validate the networks that take the VMs of an existing libvirt network or Linux bridge."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address, ip_network

from vswitchctl.model.document.networks import Adopted
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.adopted import find_external_bridge
from vswitchctl.topology.queries.assigned_addresses import list_assigned


def check_adopted(subject: Subject) -> Iterator[Issue]:
    for name, network in subject.topology.networks.items():
        if network.adopted is not None:
            for message, remedy in _find_mistakes(subject, name, network.adopted):
                yield Issue(("networks", name, "adopted"), message, remedy)


def _find_mistakes(subject: Subject, name: str, adopted: Adopted) -> Iterator[tuple[str, str]]:
    network = subject.topology.networks[name]
    if network.libvirt is None and adopted.ip is not None:
        yield "the network does not say which libvirt network it adopts", "add 'libvirt: NAME'"
    if network.libvirt is not None and len(subject.topology.hosts) > 1:
        yield "an adopted libvirt network exists on one host only", "give it a topology of its own"
    if not subject.lacks("nodes") and not find_external_bridge(subject.topology, name):
        yield (
            "the network lacks the Linux bridge through which the VMs reach the host",
            f"add a node such as: virbr0: {{kind: linux-bridge, external: true, network: {name}, "
            "bridge: BRIDGE}",
        )
    if (adopted.ip is None) != (adopted.mac is None):
        yield "'ip' and 'mac' need each other", "copy both from the output of 'virsh net-dumpxml'"
    if adopted.ip is None:
        return
    if not any(ip_address(adopted.ip) in ip_network(subnet) for subnet in network.subnets):
        yield f"address {adopted.ip} is not in any subnet of this network", "add its subnet to 'subnets'"
    used = [*network.gateway, *list_assigned(network)]
    for placed in subject.interfaces:
        if placed.interface.network == name:
            used += placed.interface.bare_ips
    if adopted.ip in used:
        yield f"the host keeps {adopted.ip}", "give the network's gateway and endpoints other addresses"
