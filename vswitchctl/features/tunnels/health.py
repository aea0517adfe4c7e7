"""Observe the health of tunnels with BFD, and test the underlay MTU with full-sized pings."""

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from ipaddress import ip_address
from typing import Final

from vswitchctl.diagnostics.health.causes import tunnel_cause, underlay_cause
from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, Needs
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.diagnostics.health.underlay_layout import Layout, describe_place, list_layouts, read_switch
from vswitchctl.drivers.echo import ping_addresses
from vswitchctl.drivers.host_firewall import describe_opening_ports
from vswitchctl.drivers.netlink.link_state import read_link_states
from vswitchctl.features.tunnels.compile import tunnels
from vswitchctl.features.tunnels.detours import has_detour
from vswitchctl.features.tunnels.diagnosis import (
    Diagnosis,
    device_with,
    diagnose_dead_tunnel,
    diagnose_mtu,
    diagnose_own_end,
    diagnose_undeclared_underlay,
)
from vswitchctl.model.document.placement import is_switch, local_part, placement
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.state.host_facts import PingResult
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.link_verdicts import Symptom
from vswitchctl.model.state.resources import ObservedOvs, PortKey
from vswitchctl.model.views.health import Blockage, Health, host_cause, switch_cause
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.failed_tunnels import without_holds
from vswitchctl.topology.graph.mtu import tunnel_overhead
from vswitchctl.topology.queries.encryption import encrypted_overlays
from vswitchctl.topology.queries.infrastructure import infrastructure

MTU_CAUSE: Final = "underlay-mtu"
"""The ID that groups all underlay MTU faults into one problem in the health report.

A single misconfigured device can cause these faults between many pairs of hosts.
"""

LATE_PEER_TIMEOUT: Final = scaled(2.0)
"""The seconds to wait for a new tunnel to come up, because the peer may apply the topology later."""

LATE_PEER_INTERVAL: Final = scaled(0.1)

WITHDRAWAL_TIMEOUT: Final = scaled(10.0)
"""The seconds that the hosts get to withdraw their reports of a failure after a tunnel has come up."""


@dataclass(slots=True)
class TunnelGroup:
    """The tunnels of one topology from this host, or from a remote switch, to one peer.

    - `failed` lists the ports that went down according to BFD, or that did not come up in time.
    - `starting` lists the ports that have never been up. A port can be in both lists.
    - `is_known` is false if the switch reported no BFD state.
    - `reported` lists the ports whose failure one of the two ends has recorded in the database.
    - `relayed` lists the reported ports whose traffic takes a working detour.
    - `is_avoided` is true if such a record has outlasted the failure, so that traffic still takes a detour.
    """

    stored: Stored
    layout: Layout
    place: str
    peer: str
    udp_port: int = 0
    ports: list[PortKey] = field(default_factory=list)
    failed: list[PortKey] = field(default_factory=list)
    starting: list[PortKey] = field(default_factory=list)
    is_known: bool = True
    reported: list[PortKey] = field(default_factory=list)
    relayed: list[PortKey] = field(default_factory=list)
    is_avoided: bool = False
    own_fault: Diagnosis | None = None
    device: str = ""

    @property
    def address(self) -> str:
        return self.layout.addresses[self.peer]

    @property
    def is_encrypted(self) -> bool:
        return bool(encrypted_overlays(self.stored.topology))

    @property
    def is_in_maintenance(self) -> bool:
        """Check whether a host at one end may have left the tunnels, in order to hand over its relays."""
        return not self.stored.maintenance.isdisjoint((self.place, self.peer))

    @property
    def mtu(self) -> int:
        """Return the underlay MTU that the tunnels need, or 0 if either side is a remote switch."""
        hosts = self.stored.topology.hosts
        ends = self.place, self.peer
        return min(hosts[end].mtu for end in ends) if all(end in hosts for end in ends) else 0

    def read_bfd(self, ovs: ObservedOvs | None, overdue: Collection[PortKey]) -> None:
        """Use the BFD state to find the tunnel ports that have failed or are still starting.

        A port that has never been up counts as failed only if its startup has timed out (`overdue`).
        """
        self.is_known = ovs is not None
        down = {} if ovs is None else look_up_each(ovs.down, self.ports)
        self.failed = [port for port, has_worked in down.items() if has_worked or port in overdue]
        self.starting = [port for port, has_worked in down.items() if not has_worked]


class TunnelObserver:
    """Monitors the tunnels on this host and on the remote switches that this host manages."""

    def __init__(self, loop: LoopHandle) -> None:
        self._loop = loop
        self._avoided_since: dict[PortKey, float] = {}

    def observe(self, snapshot: HealthSnapshot) -> Iterator[Fault]:
        groups = self._groups(snapshot)
        began = time.monotonic()
        sizes: dict[str, int] = {}
        for group in groups:
            if group.place == snapshot.host and group.mtu:
                sizes[group.address] = max(group.mtu, sizes.get(group.address, 0))
        replies = ping_addresses(sizes) if sizes else {}
        self._read_bfd(groups)
        while _may_come_up(groups, replies) and time.monotonic() < began + LATE_PEER_TIMEOUT:
            time.sleep(LATE_PEER_INTERVAL)
            self._read_bfd(groups)
        suspects = [group for group in groups if group.failed or group.starting]
        self._check_own_ends(snapshot, [group for group in suspects if group.place == snapshot.host])
        self._find_needless_detours(groups)
        return judge_tunnels(snapshot.host, groups, replies)

    def _find_needless_detours(self, groups: Sequence[TunnelGroup]) -> None:
        now = time.monotonic()
        waiting = self._loop.snapshot().verdicts.ports_with(Symptom.FLAPPING)
        working = [
            group
            for group in groups
            if not (group.failed or group.starting or group.is_in_maintenance)
            and waiting.isdisjoint(group.ports)
        ]
        since = {port: self._avoided_since.get(port, now) for group in working for port in group.reported}
        for group in working:
            group.is_avoided = any(now - since[port] > WITHDRAWAL_TIMEOUT for port in group.reported)
        self._avoided_since = since

    def _groups(self, snapshot: HealthSnapshot) -> list[TunnelGroup]:
        desired = snapshot.last_pass.desired
        layouts = {stored.topology.name: (stored, layout) for stored, layout in list_layouts(snapshot)}
        failures = {name: without_holds(stored.failed) for name, stored in snapshot.intent.items()}
        groups: dict[tuple[str, str, str], TunnelGroup] = {}
        for port, (topology, bridge_a, bridge_b) in sorted(desired.tunnels.items()):
            spec = desired.ovs.ports.get(port)
            if topology not in layouts or spec is None or spec.tunnel is None:
                continue
            stored, layout = layouts[topology]
            place = layout.places.get(port.bridge)
            peer = layout.places.get(bridge_b if bridge_a == port.bridge else bridge_a)
            # Skip unknown bridges, because the tunnel list may come from an older version of the topology.
            if place and peer and peer in layout.addresses:
                new_group = TunnelGroup(stored, layout, place, peer, spec.tunnel.port)
                group = groups.setdefault((topology, place, peer), new_group)
                group.ports.append(port)
                if (min(bridge_a, bridge_b), max(bridge_a, bridge_b)) in failures[topology]:
                    group.reported.append(port)
                if has_detour(stored, bridge_a, bridge_b):
                    group.relayed.append(port)
        return list(groups.values())

    def _read_bfd(self, groups: Sequence[TunnelGroup]) -> None:
        switches: dict[str, ObservedOvs | None] = {}
        for group in groups:
            if group.place not in switches:
                switches[group.place] = read_switch(self._loop, group.stored, group.place)
            group.read_bfd(switches[group.place], self._loop.snapshot().verdicts.ports_with(Symptom.DOWN))

    def _check_own_ends(self, snapshot: HealthSnapshot, groups: Sequence[TunnelGroup]) -> None:
        devices = self._loop.netlink.read().addressed if groups else {}
        bridges = snapshot.last_pass.desired.ovs.bridges
        # The device and the fault are found only once for each topology and kind of datapath.
        diagnosed: dict[tuple[str, bool], tuple[str, Diagnosis | None]] = {}
        for group in groups:
            topology = group.stored.topology
            userspace = any(bridges[port.bridge].datapath_type == "netdev" for port in group.ports)
            if (topology.name, userspace) not in diagnosed:
                host = topology.hosts[snapshot.host]
                device = device_with(host.address, devices)
                # A missing device is a fault of its own, which `diagnose_own_end` reports.
                carrier = not device or read_link_states([device])[device] is LinkState.UP
                fault = diagnose_own_end(snapshot.host, host, devices, carrier, userspace)
                diagnosed[topology.name, userspace] = device, fault
            group.device, group.own_fault = diagnosed[topology.name, userspace]
            if userspace and group.failed and group.device and group.own_fault is None:
                host = topology.hosts[snapshot.host]
                group.own_fault = diagnose_undeclared_underlay(snapshot.host, host, group.device)


def _may_come_up(groups: Sequence[TunnelGroup], replies: Mapping[str, PingResult]) -> bool:
    """Return whether any tunnel that is down may simply be slow to start.

    This is assumed if the tunnel has never been up, but the remote host replies to pings.
    """
    return any(
        any(port in group.starting for port in group.failed)
        and group.address in replies
        and replies[group.address].answers
        for group in groups
    )


def judge_tunnels(
    host: str, groups: Sequence[TunnelGroup], replies: Mapping[str, PingResult]
) -> Iterator[Fault]:
    """Yield the health of each group of tunnels. `replies` maps peer addresses to ping results."""
    by_place = group_by(groups, lambda group: group.place)
    for place, own_groups in by_place.items():
        has_many_peers = len({group.peer for group in own_groups}) > 1
        is_cut_off = has_many_peers and all(group.failed for group in own_groups)
        for group in own_groups:
            yield _judge(host, group, replies.get(group.address) if place == host else None, is_cut_off)


def _judge(host: str, group: TunnelGroup, echo: PingResult | None, is_cut_off: bool) -> Fault:
    own = describe_place(group.place)
    peer = describe_place(group.peer)
    cause = tunnel_cause(group.place, group.peer)
    view = partial(
        Fault,
        topology=group.stored.topology.name,
        entity=Section.HOSTS.id(host if is_switch(group.peer) else group.peer),
        kind="tunnel",
        name=group.peer if group.place == host else f"{group.place} to {group.peer}",
        ports=tuple(port.name for port in group.ports),
    )
    if group.own_fault is not None:
        return view(
            entity=Section.HOSTS.id(host),
            severity=Health.DOWN,
            reason=group.own_fault.reason,
            remedy=group.own_fault.remedy,
            cause=underlay_cause(host),
            explained_by=_uplink_causes(group, host),
            blocks=_blocks([*group.failed, *group.starting]),
        )
    if group.failed:
        reason, remedy = diagnose_dead_tunnel(
            own, peer, group.address, group.udp_port, group.device, echo, is_encrypted=group.is_encrypted
        )
        if is_cut_off:
            reason = (
                f"{own} cannot reach any other host through its tunnels. One of the tunnels has this fault: "
                f"{reason}"
            )
            remedy = f"Check the cable, the switch port and the firewall of {own}. {remedy}"
        if group.place == host:
            remedy = f"{remedy} {describe_opening_ports(host, group.address)}".rstrip()
        health = Health.DOWN
        if not is_cut_off and set(group.failed) <= set(group.relayed):
            health = Health.DEGRADED
            reason += ". Its traffic takes a detour through another host"
        if is_cut_off and group.place == host:
            view = partial(view, entity=Section.HOSTS.id(host))
        return view(
            severity=health,
            reason=reason,
            remedy=remedy,
            cause=underlay_cause(group.place) if is_cut_off else cause,
            explained_by=tuple(_explanations(group, is_cut_off)),
            blocks=_blocks(group.failed),
        )
    if echo is not None and echo.largest < group.mtu:
        fault = diagnose_mtu(own, peer, group.mtu, echo)
        if fault:
            overhead = tunnel_overhead(ip_address(group.address).version, group.is_encrypted)
            largest_inner_packet = max(1, echo.largest - overhead)  # The value 0 would block all sizes.
            blocks = _blocks(group.ports, larger_than=largest_inner_packet)
            return view(severity=Health.DOWN, **fault._asdict(), cause=MTU_CAUSE, blocks=blocks)
    if group.starting or not group.is_known:
        state = "is starting" if group.starting else "has no BFD state"
        return view(severity=Health.UNCHECKED, reason=f"the tunnel from {own} to {peer} {state}")
    if group.is_avoided:
        return view(
            severity=Health.DEGRADED,
            reason=(
                f"the tunnel from {own} to {peer} works, but the database still records its failure, so "
                "traffic takes a detour through another host if one exists"
            ),
            remedy=f"Check that the daemons of {own} and {peer} run and reach the database.",
            cause=cause,
            explained_by=(host_cause(group.peer),),
        )
    return view(severity=Health.OK)


def _explanations(group: TunnelGroup, is_cut_off: bool) -> Iterator[str]:
    """Yield the IDs of faults that could explain a failed tunnel."""
    yield host_cause(group.peer)
    yield switch_cause(group.peer)
    yield switch_cause(group.place)
    yield from _uplink_causes(group, group.peer)
    yield from _uplink_causes(group, group.place)
    yield underlay_cause(group.peer)
    if not is_cut_off:  # Otherwise, this is the cause of the fault itself.
        yield underlay_cause(group.place)


def _blocks(ports: Sequence[PortKey], larger_than: int = 0) -> tuple[Blockage, ...]:
    return tuple(
        Blockage(bridge=port.bridge, port=port.name, larger_than=larger_than) for port in dict.fromkeys(ports)
    )


def _uplink_causes(group: TunnelGroup, place: str) -> tuple[str, ...]:
    """Return the fault IDs of the uplinks whose failure would also break a host's tunnels."""
    host = group.stored.topology.hosts.get(place)
    underlay = None if host is None else host.underlay
    return tuple(
        uplink.cause
        for uplink in group.layout.uplinks.values()
        if uplink.place == place and (uplink.node.shared_with_host or underlay in uplink.node.interfaces)
    )


def _create(sources: HealthSources) -> FeatureHealth:
    observer = TunnelObserver(sources.loop)
    return FeatureHealth(checks=(Check(observer.observe, ("tunnel",), Needs.HOST, order=50),))


def _declared_parts(stored: Stored, host: str) -> Iterator[tuple[PartKind, int]]:
    topology = infrastructure(stored.topology)
    places = placement(topology)
    found = tunnels(topology, local_part(topology, host, stored.home), host)
    yield "tunnel", len({places[tunnel.towards] for tunnel in found})


HOOKS = HealthHooks(_create, _declared_parts)
