"""Check the health of router gateways, including their failover between hosts on a physical LAN."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from vswitchctl.diagnostics.health.causes import uplink_causes
from vswitchctl.diagnostics.health.observer import HealthSnapshot
from vswitchctl.features.lan.gateway_layout import Candidate, Gateway, gateways_of
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.health import Health, HealthView, switch_cause, vlan_cause
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import IGNORED_HEARTBEATS
from vswitchctl.runtime.time_scale import scaled

HEARTBEAT_TIMEOUT: Final = scaled(2.0)
"""The seconds to wait for a failover peer's heartbeats before reporting the peer as lost.

Open vSwitch needs up to 700 ms to report the first heartbeats after a topology is applied.
"""

ReceivedHeartbeats = Mapping[int, Collection[int]]
"""The heartbeats that this host receives, as {ID of the local uplink: IDs of the sending uplinks}."""


class GatewayObserver:
    """Derives the health of gateways from the heartbeats that the last reconcile pass saw.

    This data is current, because each change in the received heartbeats starts a new pass.
    """

    def __init__(self, loop: LoopHandle) -> None:
        self._loop = loop
        self._missing = frozenset[Candidate]()
        self._generations: Mapping[str, int] = {}

    def observe(self, snapshot: HealthSnapshot) -> Iterator[HealthView]:
        generations = {name: stored.generation for name, stored in snapshot.intent.items()}
        # After a topology change, forget which hosts were unreachable, because they may be back.
        if generations != self._generations:
            self._generations = generations
            self._missing = frozenset()
        gateways = list(self._gateways(snapshot))
        last_pass = self._wait_for_heartbeats([gateway for _, gateway in gateways])
        heartbeats = _received_heartbeats(last_pass)
        active_gateways = {gateway.owner for gateway in last_pass.desired.answered}
        for topology, gateway in gateways:
            disconnected = [name for name in gateway.bridges if not self._has_session(name)]
            if disconnected:
                yield _disconnected_bridge_view(topology, gateway, snapshot.host, disconnected[0])
            else:
                is_active = Owner(topology.name, Section.NETWORKS.id(gateway.network)) in active_gateways
                stopped = self._loop.snapshot().fact(IGNORED_HEARTBEATS)
                yield judge_gateway(topology, gateway, heartbeats, stopped, is_active)

    def _has_session(self, bridge: str) -> bool:
        return self._loop.at(bridge).openflow.connected(bridge)

    def _gateways(self, snapshot: HealthSnapshot) -> Iterator[tuple[Topology, Gateway]]:
        """Yield the gateways whose bridges the last reconcile pass has configured."""
        configured = snapshot.last_pass.desired.flows
        for stored in snapshot.intent.values():
            for gateway in gateways_of(stored.topology, snapshot.host, stored.home):
                if all(bridge in configured for bridge in gateway.bridges):
                    yield stored.topology, gateway

    def _wait_for_heartbeats(self, gateways: Sequence[Gateway]) -> Pass:
        """Wait for heartbeats from the other gateway hosts, and return the latest reconcile result.

        Do not wait for hosts that are already known to be unreachable.
        """
        deadline = time.monotonic() + HEARTBEAT_TIMEOUT
        progress = self._loop.snapshot()
        while True:
            heartbeats = _received_heartbeats(progress.last_pass)
            missing = frozenset(peer for gateway in gateways for peer in _silent_peers(gateway, heartbeats))
            seconds = deadline - time.monotonic()
            if missing <= self._missing or seconds <= 0 or self._loop.stopping:
                self._missing = missing
                return progress.last_pass
            progress = self._loop.wait(progress, seconds)


def _received_heartbeats(last_pass: Pass) -> ReceivedHeartbeats:
    ports = last_pass.desired.ovs.ports
    heartbeats = {} if last_pass.ovs is None else last_pass.ovs.heard
    return {ports[key].heartbeat or 0: marks for key, marks in heartbeats.items() if key in ports}


def _silent_peers(gateway: Gateway, heard: ReceivedHeartbeats) -> list[Candidate]:
    marks = () if gateway.own is None else heard.get(gateway.own.mark, ())
    return [peer for peer in gateway.peers if peer.mark not in marks]


def _view(topology: Topology, gateway: Gateway) -> partial[HealthView]:
    entity = Section.NETWORKS.id(gateway.network)
    return partial(HealthView, topology=topology.name, entity=entity, kind="gateway", name=gateway.address)


def _disconnected_bridge_view(topology: Topology, gateway: Gateway, host: str, bridge: str) -> HealthView:
    return _view(topology, gateway)(
        health=Health.UNKNOWN,
        reason=f"host {host} cannot check gateway {gateway.address} of network {gateway.network}: "
        f"bridge {bridge} has no OpenFlow session",
        remedy=f"Check the switch: vswitchctl doctor --host {host}",
        cause=f"observation:{host}:gateway",
        explained_by=(switch_cause(host),),
    )


def judge_gateway(
    topology: Topology, gateway: Gateway, heard: ReceivedHeartbeats, stopped: Collection[int], is_active: bool
) -> HealthView:
    """Return the health of a gateway, which is degraded if one of its hosts is down.

    `stopped` identifies the hosts whose daemon is not running. The gateway's bridges must have OpenFlow
    sessions.
    """
    view = _view(topology, gateway)
    own = gateway.own
    if own is None or not gateway.peers:
        return view(health=Health.OK)
    silent = _silent_peers(gateway, heard)
    lost = silent or [peer for peer in gateway.peers if peer.mark in stopped]
    if not lost:
        reason = (
            f"host {own.host} is the active gateway host of network {gateway.network}"
            if is_active
            else f"host {own.host} is a standby host of network {gateway.network}"
        )
        return view(health=Health.OK, reason=reason)
    hosts = sorted({peer.host for peer in lost})
    names = f"{'host' if len(hosts) == 1 else 'hosts'} {', '.join(hosts)}"
    if silent:
        sender = "its other uplink" if hosts == [own.host] else names
        role = "the active gateway host" if is_active else "a standby host"
        symptom = f"host {own.host}, {role}, receives no heartbeats from {sender}"
        remedy = (
            f"Check the connection to the LAN on {', '.join(sorted({own.host, *hosts}))}. Check that the "
            "physical switches forward the heartbeats to the multicast address 01:23:20:00:00:30."
        )
    else:
        role = "the active gateway host" if is_active else "standby host"
        symptom = (
            f"{role} {own.host} gets no reply from the daemon on {names}, so the gateway cannot fail over "
            f"to {names}"
        )
        remedy = f"Start the daemon on {names}: systemctl start vswitchctl"
    # If no heartbeats arrive from any other host, this host's own uplink may be the cause.
    suspects = [*lost, own] if len(silent) == len(gateway.peers) else lost
    causes: list[str] = []
    for suspect in suspects:
        causes += uplink_causes(topology, suspect.host, suspect.uplink)
    return view(
        health=Health.DEGRADED,
        reason=f"gateway {gateway.address} of network {gateway.network} has lost redundancy: {symptom}",
        remedy=remedy,
        cause=f"heartbeats:{topology.name}",
        explained_by=(*causes, vlan_cause(topology.name, gateway.heartbeat_network)),
    )
