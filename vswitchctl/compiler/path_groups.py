"""Compile the groups with which each bridge shares the traffic to declared endpoints among equal paths."""

from collections import defaultdict
from collections.abc import Mapping

from vswitchctl.compiler.cache import ITEMS, Items, step
from vswitchctl.compiler.endpoints import Endpoint, network_endpoints
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, routing_plan
from vswitchctl.compiler.layout_parts import link_index
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.model.group import GroupTable
from vswitchctl.model.switch import PathGroup, RemoteMacs
from vswitchctl.pipeline.groups import number_groups, select_group
from vswitchctl.topology.graph.paths import LinkIndex

_TargetsByPorts = Mapping[tuple[int, ...], list[RemoteMacs]]


@step(ITEMS, routing_plan, link_index, network_endpoints, port_numbers, compare=True)
def path_groups(
    items: Items,
    plan: ForwardingPlan,
    links: LinkIndex,
    endpoints: Mapping[str, Mapping[str, Endpoint]],
    numbers: PortNumbers,
) -> dict[str, tuple[PathGroup, ...]]:
    """Return the groups of each bridge that has any."""
    targets = defaultdict[str, _TargetsByPorts](lambda: defaultdict(list))
    for network, paths in plan.paths.items():
        if not paths.equal_hops:
            continue
        inputs = plan.tags[network], links.attached[network], endpoints.get(network, {})
        remote_macs = items.get(network, _macs_by_switch, *inputs)
        for bridge in plan.bridges_of(network):
            for macs in remote_macs:
                hops = paths.equal_hops.get((bridge, macs.switch), ())
                ports = tuple(numbers[bridge, hop] for hop in hops if (bridge, hop) in numbers)
                if len(set(ports)) > 1:
                    targets[bridge][ports].append(macs)
    return {bridge: _numbered(by_ports) for bridge, by_ports in targets.items()}


def _macs_by_switch(
    tag: int, switches: Mapping[str, str], endpoints: Mapping[str, Endpoint]
) -> list[RemoteMacs]:
    by_switch = defaultdict[str, list[Endpoint]](list)
    for end, endpoint in endpoints.items():
        if end in switches:
            by_switch[switches[end]].append(endpoint)
    return [
        RemoteMacs(tag, switch, tuple((endpoint.mac, endpoint.owner) for endpoint in by_switch[switch]))
        for switch in sorted(by_switch)
    ]


def _numbered(targets: _TargetsByPorts) -> tuple[PathGroup, ...]:
    numbers = number_groups(targets.keys())
    return tuple(PathGroup(number, ports, tuple(targets[ports])) for ports, number in numbers.items())


@step(ITEMS, path_groups)
def group_tables(items: Items, groups: Mapping[str, tuple[PathGroup, ...]]) -> dict[str, GroupTable]:
    """Return the encoded OpenFlow groups of each bridge that has any."""
    tables: dict[str, GroupTable] = {}
    for bridge, its_groups in groups.items():
        tables[bridge] = {
            group.number: items.get((bridge, group.number), select_group, bridge, group.ports)
            for group in its_groups
        }
    return tables
