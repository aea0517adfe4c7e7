"""Add NAT routers, their health checks and their addresses on physical LANs to the compiler's output."""

from collections.abc import Mapping, Sequence

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import Amendment, CompileHooks, MacLocation
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, routing_plan
from vswitchctl.features.nat.compile_hairpin import hairpins
from vswitchctl.features.nat.compile_lan_addresses import active_addresses, gateways_with_nat
from vswitchctl.features.nat.compile_routers import bridge_nats
from vswitchctl.features.nat.compile_translations import OuterHop, attached_outer_hops, own_addresses
from vswitchctl.features.nat.health_checks.compile_probes import (
    active_probes,
    add_probe_devices,
    bridge_probes,
    probers,
)
from vswitchctl.model.state.hairpin import FEATURE


@step(routing_plan, attached_outer_hops)
def _next_hop_macs(plan: ForwardingPlan, outer: Mapping[str, Sequence[OuterHop]]) -> list[MacLocation]:
    """Return static MAC table entries that direct outbound packets to the bridge that performs NAT.

    The entries are for the MAC addresses of the NAT routers' upstream next hops.
    """
    locations = []
    for network, hops in outer.items():
        attached = plan.paths[network].attached
        lans = plan.links.lans.get(network, {})
        translating = {(attached[hop.end], hop.mac) for hop in hops}
        for hop in hops:
            if hop.end in lans:
                end = ""
                switch = lans[hop.end]
            else:
                end = hop.end
                switch = attached[hop.end]
            bridges = [bridge for bridge in plan.bridges_of(network) if (bridge, hop.mac) not in translating]
            locations.append(MacLocation(network, hop.mac, end, switch, hop.owner, bridges))
    return locations


HOOKS = CompileHooks(
    results={"health_checks": bridge_probes, "nat_addresses": own_addresses, FEATURE: hairpins},
    devices=Amendment(add_probe_devices, probers),
    macs=_next_hop_macs,
    switch_fields={"nats": bridge_nats, "lan_gateways": gateways_with_nat},
    state_fields={"answered": active_addresses, "target_probes": active_probes},
)
