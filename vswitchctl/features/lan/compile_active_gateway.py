"""Decide from the received heartbeats whether this host is the active gateway host of a physical LAN."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, routing_plan
from vswitchctl.compiler.inputs import HEARTBEATS, local_layout, own_vms
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.features.lan.compile_gateways import LanPlan, lan_plan
from vswitchctl.features.nat.compile_translations import bridge_translations
from vswitchctl.model.state.domains import VifKey, VmFacts
from vswitchctl.model.state.resources import AnsweredGateway, PortKey
from vswitchctl.model.switch import LanGateway, SwitchNat
from vswitchctl.model.topology import Topology, Vm
from vswitchctl.topology.queries.nat import inner_address

ReceivedHeartbeats = Mapping[tuple[str, int], frozenset[int]]
"""The senders of the heartbeats that each uplink receives, as {(bridge, port number): sender IDs}."""


@step(host_wiring, port_numbers, HEARTBEATS, compare=True)
def _received_heartbeats(
    wiring: Wiring, numbers: PortNumbers, by_port: Mapping[PortKey, frozenset[int]]
) -> ReceivedHeartbeats:
    received = {}
    for key, marks in by_port.items():
        spec = wiring.ovs.ports.get(key)
        ofport = None if spec is None else numbers.get((key.bridge, spec.owner.entity.removeprefix("nodes/")))
        if ofport is not None:
            received[key.bridge, ofport] = marks
    return received


@step(local_layout, own_vms, compare=True)
def _unadmitted_addresses(local: Topology, vms: VmFacts) -> frozenset[tuple[str, int | None]]:
    """Return (router, inside address) for the VMs that only the topology on this host's disk places here."""
    if vms.admission.admitted is None:
        return frozenset()
    return frozenset(
        (f"routers/{router_name}", inner_address(local, f"{name}:{mac}"))
        for name, node in local.nodes.items()
        if type(node) is Vm
        for mac, interface in node.interfaces.items()
        if not vms.admission.admits(vms.vif(VifKey(node.domain, mac)))
        for router_name, router in local.routers.items()
        if interface.network in router.networks
    )


@step(routing_plan, lan_plan, port_numbers, bridge_translations, _unadmitted_addresses, compare=True)
def _standby_gateways(
    plan: ForwardingPlan,
    lans: LanPlan,
    numbers: PortNumbers,
    nats: Mapping[str, Sequence[SwitchNat]],
    unadmitted: frozenset[tuple[str, int | None]],
) -> dict[str, tuple[LanGateway, ...]]:
    def without_unadmitted(bridge: str, gateway: LanGateway) -> LanGateway:
        """Leave a VM's floating IP to the other hosts, because the VM may have been restarted there."""
        ceded = {
            floating.address
            for router in (nats[bridge] if unadmitted else ())
            for floating in router.floating
            if router.tag == gateway.tag and (router.owner.entity, floating.inner) in unadmitted
        }.intersection(gateway.own)
        own = tuple(address for address in gateway.own if address not in ceded)
        return replace(gateway, own=own, others=(*gateway.others, *sorted(ceded))) if ceded else gateway

    return {
        bridge: tuple(without_unadmitted(bridge, gateway) for gateway in lans.gateways(bridge, numbers))
        for bridge in plan.bridges
    }


@step(_standby_gateways, _received_heartbeats)
def bridge_gateways(
    standby: Mapping[str, Sequence[LanGateway]], received: ReceivedHeartbeats
) -> dict[str, tuple[LanGateway, ...]]:
    """Return the gateways of each bridge, each marked as active or standby.

    A gateway is active if this host receives no heartbeats from any host that precedes it in the failover
    order.
    """

    def with_role(bridge: str, gateway: LanGateway) -> LanGateway:
        alive = received.get((bridge, gateway.ofport), frozenset())
        is_active = gateway.before is not None and gateway.before.isdisjoint(alive)
        return replace(gateway, answers=True) if is_active else gateway

    return {
        bridge: tuple(with_role(bridge, gateway) for gateway in gateways)
        for bridge, gateways in standby.items()
    }


@step(bridge_gateways, bridge_translations, _received_heartbeats)
def active_addresses(
    by_bridge: Mapping[str, Sequence[LanGateway]],
    nats: Mapping[str, Sequence[SwitchNat]],
    received: ReceivedHeartbeats,
) -> frozenset[AnsweredGateway]:
    """Return the gateway addresses and external NAT addresses that this host currently serves.

    When an address first appears in the result, the daemon announces it on the physical LAN.
    """
    return frozenset(
        entry
        for bridge, gateways in by_bridge.items()
        for gateway in gateways
        for entry in _gateway_addresses(bridge, gateway, nats[bridge], received)
    )


def _gateway_addresses(
    bridge: str, gateway: LanGateway, nats: Sequence[SwitchNat], received: ReceivedHeartbeats
) -> Iterator[AnsweredGateway]:
    place = bridge, gateway.ofport, gateway.tag, gateway.gateway
    routers = [router for router in nats if router.tag == gateway.tag]
    if gateway.answers:
        alive = received.get((bridge, gateway.ofport), frozenset())
        macs = {hop.mac for router in routers for hop in router.hops} | {router.host for router in routers}
        addresses = *gateway.addresses, *((4, address) for address in gateway.pool)
        is_in_doubt = bool(gateway.before) and not alive
        yield AnsweredGateway(gateway.owner, *place, addresses, alive, tuple(sorted(macs)), is_in_doubt)
    for router in routers:
        for floating in router.floating:
            if floating.address in gateway.own:
                yield AnsweredGateway(router.owner, *place, ((4, floating.address),), frozenset())
