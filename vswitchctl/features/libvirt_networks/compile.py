"""Tell each bridge of an adopted network which addresses the host has there, and which link leads to it."""

from __future__ import annotations

from collections import defaultdict
from ipaddress import IPv4Address

from openflow_apps.switching.learning import ADOPTED_LINKS
from vswitchctl.compiler.cache import step
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan
from vswitchctl.model.document.links import link_id
from vswitchctl.model.document.nodes import external_bridges
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.adopted_host import FEATURE, AdoptedHost
from vswitchctl.model.state.owner import Owner
from vswitchctl.topology.queries.routing import router_of


@step(forwarding_plan, compare=True)
def _adopted_hosts(plan: ForwardingPlan) -> dict[str, tuple[AdoptedHost, ...]]:
    topology = plan.topology
    by_bridge = defaultdict[str, tuple[AdoptedHost, ...]](tuple)
    for name, network in topology.networks.items():
        if network.adopted is None or network.adopted.mac is None:
            continue
        host = AdoptedHost(
            owner=plan.owner(Section.NETWORKS.id(name)),
            tag=plan.tags[name],
            address=int(IPv4Address(network.adopted.ip)),
            mac=mac_number(network.adopted.mac),
            gateway=mac_number(topology.gateway_mac(name)) if name in router_of(topology) else 0,
        )
        for bridge in plan.bridges:
            by_bridge[bridge] += (host,)
    return dict(by_bridge)


@step(forwarding_plan, compare=True)
def _adopted_links(plan: ForwardingPlan) -> dict[str, dict[int, Owner]]:
    topology = plan.topology
    by_bridge = defaultdict[str, dict[int, Owner]](dict)
    for name, network in topology.networks.items():
        for node in external_bridges(topology.nodes, name) if network.adopted else ():
            for link in topology.links:
                for end, bridge in link.ways:
                    if end == node and bridge in plan.bridges:
                        by_bridge[bridge].setdefault(plan.tags[name], plan.owner(link_id(link)))
    return dict(by_bridge)


HOOKS = CompileHooks(results={FEATURE: _adopted_hosts, ADOPTED_LINKS: _adopted_links})
