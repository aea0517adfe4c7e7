"""Subnets of stored topologies that are one address: former versions took 10.9.0.0 for 10.9.0.0/32."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from ipaddress import ip_network

from vswitchctl.model.document.spellings import ends_in_zero, probable_length
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.topology import Namespace, Topology
from vswitchctl.model.views.doctor import FindingView

_finding = partial(FindingView, area="paths", check="subnets")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    """It stays as stored: only its author knows what is meant."""
    for name, stored in sorted(facts.intent.items()):
        for names, text in _named(stored.topology):
            network = ip_network(text)
            if network.prefixlen == network.max_prefixlen and ends_in_zero(network.network_address):
                address = network.network_address
                meant = f"{address}/{probable_length(address)}"
                yield _finding(
                    level="warning",
                    found=(
                        f"topology '{name}' uses the value {text} in {names}. This value is a single "
                        "address and not a subnet"
                    ),
                    remedy=(
                        f"if you mean the whole subnet, write {meant} in the topology file, and apply the "
                        "file"
                    ),
                )


def _named(topology: Topology) -> Iterator[tuple[str, str]]:
    """Every address or subnet that a rule, a group, a route or a network names, and where."""
    for name, rules in topology.acls.items():
        for number, rule in enumerate(rules, 1):
            if rule.peer.cidr is not None:
                yield f"rule {number} of ACL '{name}'", rule.peer.cidr
    for name, group in topology.groups.items():
        yield from ((f"group '{name}'", text) for text in group.addresses)
    for name, network in topology.networks.items():
        yield from ((f"network '{name}'", text) for text in network.subnets)
    for name, router in topology.routers.items():
        yield from ((f"a route of router '{name}'", route.to) for route in router.routes)
    for name, node in topology.nodes.items():
        if isinstance(node, Namespace):
            yield from ((f"a route of namespace '{name}'", route.to) for route in node.routes)
