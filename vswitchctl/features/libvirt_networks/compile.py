"""Tell each bridge of an adopted network which addresses the host has there."""

from __future__ import annotations

from collections import defaultdict
from ipaddress import IPv4Address

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.adopted_host import FEATURE, AdoptedHost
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


HOOKS = CompileHooks(results={FEATURE: _adopted_hosts})
