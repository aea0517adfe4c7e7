"""Checks of `ip: auto`, and of the addresses that it may choose."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.topology import LinuxBridge, Topology, Uplink, split_end
from vswitchctl.topology.addresses.pools import bare
from vswitchctl.topology.addresses.ranges import Span, SpanSet
from vswitchctl.topology.addresses.subnet_index import index_subnets
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.nearest import list_some
from vswitchctl.topology.queries.routing import router_of


def ranges(subject: Subject) -> Iterator[Issue]:
    """What a network reserves or chooses from is in its subnets."""
    for name, network in subject.topology.networks.items():
        for key, texts in (("range", network.range), ("reserved", network.reserved)):
            for text in texts:
                if not list(index_subnets(network.subnets).positions(*Span.of(text))):
                    listed = list_some(network.subnets) or "none"
                    message = f"address or range {text} is not in any subnet of network '{name}'"
                    yield Issue(
                        ("networks", name, key),
                        message,
                        f"use addresses from the network's subnets ({listed})",
                    )


def choosable(subject: Subject) -> Iterator[Issue]:
    """There is a subnet to choose from."""
    for placed in subject.interfaces:
        network = subject.network(placed.interface.network)
        if placed.interface.chosen is not None and network is not None and not network.subnets:
            message = f"network '{placed.interface.network}' has no subnets to choose an address from"
            yield Issue(
                (*placed.path, "ip"),
                message,
                "add 'subnets' to the network, or remove 'ip' from the interface",
            )


def physical_networks(topology: Topology) -> set[str]:
    """Return the networks that probably contain machines which the topology does not declare.

    A tagged VLAN whose gateway is a router of the topology is assumed to connect only the hosts.
    """
    names, routed = set[str](), router_of(topology)
    for node in topology.nodes.values():
        if isinstance(node, Uplink):
            names.update(name for name in node.trunk if name not in routed)
        if (isinstance(node, Uplink) or (isinstance(node, LinuxBridge) and node.external)) and node.network:
            names.add(node.network)
    return names


def clear_of_machines(subject: Subject) -> Iterator[Issue]:
    """Warn if IPv4 addresses are chosen from the whole subnet of a physical LAN."""
    physical = physical_networks(subject.topology)
    choosing = {
        placed.interface.network for placed in subject.interfaces if placed.interface.chosen is not None
    }
    for name, network in subject.topology.networks.items():
        if name not in physical or (network.libvirt is None and name not in choosing):
            continue
        limits = SpanSet(map(Span.of, (*network.range, *network.reserved)))
        unlimited = [
            text for text in network.subnets if ":" not in text and not limits.overlapping(Span.of(text))
        ]
        if unlimited:
            yield Issue(
                ("networks", name, "subnets"),
                f"addresses are chosen automatically from all of {list_some(unlimited)}, so an endpoint may "
                "get the address of a machine on the physical LAN",
                "set the network's 'range' to unused addresses, or list the used addresses under 'reserved'",
                "warning",
            )


def taken_over(topology: Topology, known: Topology) -> Iterator[Issue]:
    """No address is declared that was chosen for another interface, unless the network reserves it by now."""
    chosen = {
        (one.network, bare(text)): end for end, one in known.endpoints().items() for text in one.chosen or ()
    }
    networks = topology.networks.items() if chosen else ()
    reserved = {name: SpanSet(map(Span.of, network.reserved)) for name, network in networks}
    for end, interface in topology.endpoints().items() if chosen else ():
        for text in interface.declared_ip:
            holder = chosen.get((interface.network, bare(text)), end)
            there = topology.interface(holder)
            if (
                holder == end
                or there is None
                or there.chosen is None
                or reserved.get(interface.network, SpanSet(())).overlapping(Span.of(bare(text)))
            ):
                continue
            node, name = split_end(end)
            message = f"address {bare(text)} is already assigned automatically to endpoint '{holder}'"
            remedy = (
                "choose another address. Alternatively, add the conflicting address to the 'reserved' list "
                f"of network '{interface.network}'. Endpoint '{holder}' then releases the address and gets "
                "a new one"
            )
            yield Issue(("nodes", node, "interfaces", name, "ip"), message, remedy)
