"""Describe each adopted network to its bridges."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address, ip_network

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan
from vswitchctl.features.nat.compile_translations import nat_zones
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vlan_interfaces import tag_of
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.adopted_networks import FEATURE, AdoptedHost, AdoptedNetwork, AdoptedRouter
from vswitchctl.topology.queries.adopted import adopted_networks, list_external_links, list_router_prefixes
from vswitchctl.topology.queries.routing import router_of, uplinks_of
from vswitchctl.topology.resolved.endpoints import endpoints_in
from vswitchctl.topology.resolved.nat import NatEntry, floating_ips, port_forwards


@step(forwarding_plan, nat_zones, compare=True)
def _adopted_networks(
    plan: ForwardingPlan, zones: Mapping[str, int]
) -> dict[str, tuple[AdoptedNetwork, ...]]:
    topology = plan.topology
    by_bridge = defaultdict[str, tuple[AdoptedNetwork, ...]](tuple)
    for name in adopted_networks(topology):
        if name not in plan.tags:
            continue
        network = AdoptedNetwork(
            owner=plan.owner(Section.NETWORKS.id(name)),
            tag=plan.tags[name],
            link=None,
            passes_tags=_can_pass_tags(topology, name),
            host=describe_host(topology, name),
            router=_describe_router(topology, name, zones),
        )
        links = {bridge: plan.owner(link) for bridge, link in list_external_links(topology, name)}
        for bridge in plan.bridges:
            by_bridge[bridge] += (network._replace(link=links.get(bridge)),)
    return dict(by_bridge)


def _can_pass_tags(topology: Topology, network: str) -> bool:
    """Check that no uplink and no trunk of a member could take a guest's tag for another network."""
    members = endpoints_in(topology, network)
    has_trunk = any(tag_of(device) for member in members for device in member.node.interfaces)
    return not has_trunk and not uplinks_of(topology, network)


def describe_host(topology: Topology, name: str) -> AdoptedHost | None:
    network = topology.networks[name]
    adopted = network.adopted
    if adopted is None or adopted.ip is None or adopted.mac is None:
        return None
    address = IPv4Address(adopted.ip)
    subnets = (subnet for subnet in map(ip_network, network.subnets) if address in subnet)
    subnet = next(subnets, ip_network(address))
    prefix = int(subnet.network_address), int(subnet.netmask)
    return AdoptedHost(int(address), mac_number(adopted.mac), prefix)


def _describe_router(topology: Topology, network: str, zones: Mapping[str, int]) -> AdoptedRouter | None:
    name = router_of(topology).get(network)
    if name is None or not topology.networks[network].is_libvirts:
        return None
    prefixes = map(ip_network, list_router_prefixes(topology, network))
    return AdoptedRouter(
        mac=mac_number(topology.gateway_mac(network)),
        prefixes=tuple((int(prefix.network_address), int(prefix.netmask)) for prefix in prefixes),
        floating=_list_addresses(floating_ips(topology, name)),
        targets=_list_addresses(port_forwards(topology, name)),
        zone=zones.get(Section.ROUTERS.id(name), 0),
    )


def _list_addresses(entries: Iterable[NatEntry]) -> tuple[int, ...]:
    return tuple(sorted({inside.address for entry in entries for inside in entry.insides}))


HOOKS = CompileHooks(results={FEATURE: _adopted_networks})
