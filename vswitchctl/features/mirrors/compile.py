"""Calculate which packets each bridge copies, and where the bridge sends the copies."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.endpoints import Endpoint, all_endpoints
from vswitchctl.compiler.feature_hooks import Amendment, CompileHooks, SwitchNetworks
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan
from vswitchctl.compiler.inputs import LAYOUT
from vswitchctl.compiler.layout_parts import link_index
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.features.mirrors.paths import Sensor, locate_sensor
from vswitchctl.model.document.mirrors import Mirror
from vswitchctl.model.entity_id import Section
from vswitchctl.model.switch import SERVICE
from vswitchctl.model.switch_mirrors import (
    MirroredPort,
    MirroredSender,
    MirrorTarget,
    SharedFlood,
    SwitchMirror,
)
from vswitchctl.model.topology import Bridge, Topology
from vswitchctl.pipeline.fields import ETH_DST, GROUP_BIT
from vswitchctl.topology.graph.paths import LinkIndex
from vswitchctl.topology.queries.mirrors import list_declared_mirrors, list_mirrored_interfaces


class _Source(NamedTuple):
    """A mirrored interface on any host. `is_connected` is true if its bridge can reach the sensor now."""

    end: str
    network: str
    bridge: str
    is_connected: bool
    mirror: Mirror
    endpoint: Endpoint


@step(LAYOUT, link_index, all_endpoints, compare=True)
def _sensors(
    layout: Topology, links: LinkIndex, endpoints: Mapping[str, Endpoint]
) -> list[tuple[Sensor, list[_Source]]]:
    """Return each sensor with its sources. The sensor of an empty port group has no sources."""
    ends = sorted({source.mirror.to for source in list_declared_mirrors(layout)})
    sensors: dict[str, tuple[Sensor, list[_Source]]] = {}
    for end in ends:
        sensor = locate_sensor(layout, links, end)
        if sensor:
            sensors[end] = sensor, []
    if not sensors:
        return []
    for end, network, _, mirror in list_mirrored_interfaces(layout):
        if mirror.to not in sensors:
            continue
        bridge = links.attached[network].get(end)
        if not bridge:
            continue
        sensor, sources = sensors[mirror.to]
        connected = sensor.is_reachable_from(bridge) and not sensor.find_failed_tunnel(bridge, links.failed)
        sources.append(_Source(end, network, bridge, connected, mirror, endpoints[end]))
    return list(sensors.values())


def _elect_flood_bridges(sensor: Sensor, sources: Iterable[_Source]) -> dict[str, str]:
    """Choose the bridge that copies flooded frames, for each network with several inbound sources."""
    candidates = defaultdict[str, list[tuple[bool, bool, str]]](list)
    for source in sources:
        if source.mirror.copies_inbound:
            # The lowest rank wins: a connected bridge, then the sensor's bridge, then the first name.
            rank = not source.is_connected, source.bridge != sensor.bridge, source.bridge
            candidates[source.network].append(rank)
    return {network: min(ranks)[-1] for network, ranks in candidates.items() if len(ranks) > 1}


def _describe_port(source: _Source, ofport: int, shares_floods: bool) -> MirroredPort:
    unicast = (0, GROUP_BIT) if source.endpoint.any_mac else (source.endpoint.mac, ETH_DST.full)
    # These are values and masks for the destination MAC address. The mask 0 matches every frame.
    destination = unicast if shares_floods else (0, 0)
    return MirroredPort(ofport, source.mirror.copies_inbound, source.mirror.copies_outbound, destination)


def _list_senders(plan: ForwardingPlan, network: str, sources: Iterable[_Source]) -> Iterator[MirroredSender]:
    """Yield the source addresses of the packets that arrive in a network and have already been copied."""
    tag = plan.tags[network]
    routers = plan.links.routers
    for source in sources:
        if not (source.mirror.copies_outbound and source.is_connected):
            continue
        if source.network == network:
            yield MirroredSender(tag, 0, source.endpoint.mac)
        elif network in routers and routers.get(source.network) == routers[network]:
            yield from (MirroredSender(tag, ip.version, ip.address) for ip in source.endpoint.addresses)


def _describe_bridge(
    plan: ForwardingPlan, numbers: PortNumbers, bridge: str, sensor: Sensor, sources: Sequence[_Source]
) -> SwitchMirror | None:
    """Return the work of a bridge for a sensor, or None if the bridge has no port towards the sensor."""
    sensor_port = numbers.get((bridge, sensor.end))
    network = sensor.interface.network
    ofport = numbers.get((bridge, sensor.next_hops.get(bridge, "")), sensor_port)
    if ofport is None:
        return None
    links = []
    for peer in plan.links.switches:
        if (bridge, peer) in numbers and isinstance(plan.topology.nodes[peer], Bridge):
            is_same_host = plan.places.get(peer) == plan.places.get(bridge)
            vni = None if is_same_host else plan.site.vnis[network]
            links.append((numbers[bridge, peer], vni))
    elected = _elect_flood_bridges(sensor, sources)
    # A migrating VM is mirrored on both of its hosts, so that the copies do not depend on the handover.
    local = [source for source in sources if (bridge, source.end) in numbers]
    receiving = {source.network for source in local if source.mirror.copies_inbound}
    receiving.update(name for name, flood_bridge in elected.items() if flood_bridge == bridge)
    target = MirrorTarget(plan.owner(Section.INTERFACES.id(sensor.end)), plan.tags[network], ofport)
    ports = [
        _describe_port(source, numbers[bridge, source.end], source.network in elected) for source in local
    ]
    senders = set[MirroredSender]()
    for name in receiving:
        senders.update(_list_senders(plan, name, sources))
    floods = [
        SharedFlood(name, plan.tags[name], elected[name] == bridge)
        for name in sorted(receiving & elected.keys())
    ]
    return SwitchMirror(
        target, sensor_port, tuple(links), tuple(ports), tuple(sorted(senders)), tuple(floods)
    )


@step(_sensors, forwarding_plan, port_numbers, compare=True)
def _bridge_mirrors(
    sensors: Sequence[tuple[Sensor, list[_Source]]], plan: ForwardingPlan, numbers: PortNumbers
) -> dict[str, tuple[SwitchMirror, ...]]:
    if not sensors:
        return {}
    by_bridge = {}
    for bridge in plan.bridges:
        mirrors = [_describe_bridge(plan, numbers, bridge, sensor, sources) for sensor, sources in sensors]
        by_bridge[bridge] = tuple(mirror for mirror in mirrors if mirror)
    return by_bridge


def _flood_to_sensors(networks: SwitchNetworks, mirrors: Mapping[str, Sequence[SwitchMirror]]) -> None:
    """Add the sensors to the flood lists. Each bridge copies the floods of its own DHCP service."""
    for bridge, bridge_mirrors in mirrors.items():
        for mirror in bridge_mirrors:
            sensor = mirror.target.pseudo_port
            for name, _, is_elected in mirror.floods:
                network = networks.get((bridge, name))
                if network is not None:
                    split = tuple(
                        (mesh, (sensor, *ports) if is_elected or mesh == SERVICE else ports)
                        for mesh, ports in network.split
                    )
                    flood = (sensor, *network.flood) if is_elected else network.flood
                    networks[bridge, name] = replace(network, flood=flood, split=split)


# The amendment runs after the DHCP feature has added its flood lists.
HOOKS = CompileHooks(
    results={"mirrors": _bridge_mirrors}, networks=Amendment(_flood_to_sensors, _bridge_mirrors, order=200)
)
