"""Build the description of each bridge (`Switch`) from which the OpenFlow apps generate flows."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Any

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import Amendments, Collected, SwitchNetworks, amend, collect_amendments
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan
from vswitchctl.compiler.known_macs import MacTable, mac_tables
from vswitchctl.compiler.path_groups import path_groups
from vswitchctl.compiler.port_memberships import networks_that_learn
from vswitchctl.compiler.switch_ports import PortNumbers, numbers_towards, port_numbers, switch_ports
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import NO_FEATURE_RESULTS, PathGroup, Switch, SwitchNetwork, SwitchPort

_BridgeValues = Mapping[str, Mapping[str, Any]]
"""A nested dict that maps the name of a field or feature to its value for each bridge."""


@step(
    forwarding_plan,
    port_numbers,
    networks_that_learn,
    collect_amendments(lambda hooks: hooks.networks),
    compare=True,
)
def _networks(
    plan: ForwardingPlan,
    numbers: PortNumbers,
    learning: frozenset[str],
    amendments: Amendments[SwitchNetworks],
) -> dict[str, tuple[SwitchNetwork, ...]]:
    """Return the networks of each bridge, sorted by tag, after the features have amended them."""
    networks = {
        (bridge, name): _build_network(plan, numbers, bridge, name, learns=name in learning)
        for name in plan.paths
        for bridge in plan.bridges_of(name)
    }
    amend(networks, amendments)
    by_bridge = defaultdict[str, list[SwitchNetwork]](list)
    for (bridge, _), network in networks.items():
        by_bridge[bridge].append(network)
    return {bridge: tuple(sorted(by_bridge[bridge], key=attrgetter("tag"))) for bridge in plan.bridges}


def _build_network(
    plan: ForwardingPlan, numbers: PortNumbers, bridge: str, name: str, *, learns: bool
) -> SwitchNetwork:
    """Describe the network `name` on one bridge, including the ports to which it floods."""
    ends = plan.attached_ends(name, bridge)
    # An uplink that is shared with the host has a second port, which leads to the host's IP stack.
    ends += [plan.host_ends[end] for end in ends if end in plan.host_ends]
    branches = plan.branches(name, bridge)

    def flood_ports(without_overlay: str | None = None) -> tuple[int, ...]:
        # A direct link has the mesh '', so the default of None leaves out no branch.
        neighbours = (branch.switch for branch in branches if branch.mesh != without_overlay)
        return numbers_towards(numbers, bridge, (*ends, *neighbours))

    # Split horizon: a frame that arrives from an overlay (`mesh`) is not flooded back into it.
    overlays = sorted({branch.mesh for branch in branches if branch.mesh})
    declared = plan.topology.networks[name]
    return SwitchNetwork(
        tag=plan.tags[name],
        owner=plan.owner(Section.NETWORKS.id(name)),
        learns=learns,
        flood=flood_ports(),
        ageing=declared.mac_ageing,
        split=tuple((plan.meshes[overlay], flood_ports(without_overlay=overlay)) for overlay in overlays),
        tenant=declared.tenant,
    )


def _values_for_bridge(values: _BridgeValues, bridge: str) -> dict[str, Any]:
    """Return the values of one bridge, by the name of the field or feature."""
    return {name: by_bridge[bridge] for name, by_bridge in values.items() if bridge in by_bridge}


@step(Collected(lambda _, hooks: hooks.results))
def _feature_results(results: _BridgeValues) -> dict[str, Mapping[str, Any]]:
    """Regroup {feature: {bridge: result}} as {bridge: {feature: result}}."""
    bridges = set[str]().union(*results.values())
    return {bridge: _values_for_bridge(results, bridge) for bridge in bridges}


@step(forwarding_plan, compare=True)
def _bridge_owners(plan: ForwardingPlan) -> list[tuple[str, Owner]]:
    return [(bridge, plan.owner(Section.NODES.id(bridge))) for bridge in plan.bridges]


@step(
    _bridge_owners,
    switch_ports,
    mac_tables,
    path_groups,
    _networks,
    _feature_results,
    Collected(lambda _, hooks: hooks.switch_fields),
)
def switches_for_meters(
    bridges: Sequence[tuple[str, Owner]],
    ports: Mapping[str, tuple[SwitchPort, ...]],
    macs: Mapping[str, MacTable],
    groups: Mapping[str, tuple[PathGroup, ...]],
    networks: Mapping[str, tuple[SwitchNetwork, ...]],
    results: Mapping[str, Mapping[str, Any]],
    feature_fields: _BridgeValues,
) -> tuple[Switch, ...]:
    """Build a `Switch` object for each bridge, with enough data to compile the OpenFlow meters."""
    return tuple(
        Switch(
            bridge,
            owner,
            ports=ports.get(bridge, ()),
            macs=macs[bridge].macs,
            addresses=macs[bridge].addresses,
            sent_on=macs[bridge].sent_on,
            path_groups=groups.get(bridge, ()),
            networks=networks[bridge],
            features=results.get(bridge, NO_FEATURE_RESULTS),
            **_values_for_bridge(feature_fields, bridge),
        )
        for bridge, owner in bridges
    )


@step(
    switches_for_meters,
    Collected(lambda _, hooks: hooks.flow_only_fields),
    Collected(lambda name, hooks: {name: hooks.extra_switches}),
)
def switches_for_flows(
    switches: Sequence[Switch],
    feature_fields: _BridgeValues,
    helpers_by_feature: Mapping[str, Sequence[Switch]],
) -> tuple[Switch, ...]:
    """Return a complete description of each bridge, from which the OpenFlow apps generate flows.

    The result includes helper bridges that the topology does not declare.
    """
    complete = [replace(switch, **_values_for_bridge(feature_fields, switch.name)) for switch in switches]
    for helpers in helpers_by_feature.values():
        complete += helpers
    return tuple(complete)
