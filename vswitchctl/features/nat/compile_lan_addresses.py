"""Add the outside addresses of NAT routers to the gateways on physical LANs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.inputs import local_layout, own_vms
from vswitchctl.features.lan.compile_active_gateway import (
    ReceivedHeartbeats,
    bridge_gateways,
    received_heartbeats,
)
from vswitchctl.features.nat.compile_translations import NatPlan, bridge_translations, nat_plan
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.domains import VifKey, VmFacts
from vswitchctl.model.state.resources import AnsweredGateway
from vswitchctl.model.switch import LanGateway, SwitchNat
from vswitchctl.model.topology import Topology, Vm
from vswitchctl.topology.queries.nat import inner_address


@step(local_layout, own_vms, compare=True)
def _unadmitted_addresses(local: Topology, vms: VmFacts) -> frozenset[tuple[str, int | None]]:
    """Return (router, inside address) for the VMs that only the topology on this host's disk places here."""
    if vms.admission.admitted is None:
        return frozenset()
    addresses = set[tuple[str, int | None]]()
    for name, node in local.nodes.items():
        if type(node) is not Vm:
            continue
        for mac, interface in node.interfaces.items():
            if vms.admission.admits(vms.vif(VifKey(node.domain, mac))):
                continue
            for router_name, router in local.routers.items():
                if interface.network in router.networks:
                    addresses.add((Section.ROUTERS.id(router_name), inner_address(local, f"{name}:{mac}")))
    return frozenset(addresses)


@step(bridge_gateways, nat_plan, bridge_translations, _unadmitted_addresses, compare=True)
def gateways_with_nat(
    by_bridge: Mapping[str, Sequence[LanGateway]],
    plan: NatPlan,
    nats: Mapping[str, Sequence[SwitchNat]],
    unadmitted: frozenset[tuple[str, int | None]],
) -> dict[str, tuple[LanGateway, ...]]:
    """Return the gateways of each bridge, with the NAT addresses of their networks."""

    def with_addresses(bridge: str, gateway: LanGateway) -> LanGateway:
        outer = plan.on_lan(Section.NETWORKS.name_of(gateway.owner.entity))
        # An unadmitted VM may have been restarted on another host, so do not answer for its floating IP.
        ceded = set[int]()
        for router in nats[bridge]:
            for floating in router.floating:
                if router.tag == gateway.tag and (router.owner.entity, floating.inner) in unadmitted:
                    ceded.add(floating.address)
        ceded.intersection_update(outer.own)
        own = tuple(address for address in outer.own if address not in ceded)
        return replace(gateway, pool=outer.pool, own=own, others=(*outer.others, *sorted(ceded)))

    return {
        bridge: tuple(with_addresses(bridge, gateway) for gateway in gateways)
        for bridge, gateways in by_bridge.items()
    }


@step(gateways_with_nat, bridge_translations, received_heartbeats)
def active_addresses(
    by_bridge: Mapping[str, Sequence[LanGateway]],
    nats: Mapping[str, Sequence[SwitchNat]],
    received: ReceivedHeartbeats,
) -> frozenset[AnsweredGateway]:
    """Return the gateway addresses and external NAT addresses that this host currently serves.

    When an address first appears in the result, the daemon announces it on the physical LAN.
    """
    answered = set[AnsweredGateway]()
    for bridge, gateways in by_bridge.items():
        for gateway in gateways:
            answered.update(_gateway_addresses(bridge, gateway, nats[bridge], received))
    return frozenset(answered)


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
        yield AnsweredGateway(
            gateway.owner,
            *place,
            addresses,
            alive,
            tuple(sorted(macs)),
            is_in_doubt,
            lan_mac=gateway.mac,
            is_leaving=gateway.is_leaving,
        )
    for router in routers:
        for floating in router.floating:
            if floating.address in gateway.own:
                yield AnsweredGateway(
                    router.owner, *place, ((4, floating.address),), frozenset(), lan_mac=gateway.mac
                )
