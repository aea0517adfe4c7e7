"""Look for signs of life from another host. `dead_hosts.py` combines the results of the cluster members."""

import threading
import time
from collections.abc import Callable, Iterator
from math import inf
from typing import Final

from vswitchctl.cluster.daemons.liveness import is_host_alive
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.diagnostics.health.underlay_layout import Layout, list_layouts
from vswitchctl.drivers.port_probe import probe_port
from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.features.lan.election import ids_of
from vswitchctl.features.lan.failover_order import mark
from vswitchctl.features.lan.vlan_probes import MAX_PROBES_PER_ROUND, VlanPath, probe_paths
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.link_verdicts import Symptom
from vswitchctl.model.state.resources import ObservedOvs, PortKey
from vswitchctl.model.views.recovery import LivenessView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.paths import wires

CACHE_INTERVAL: Final = scaled(1.0)
"""An observation is cached for this many seconds, because all members request it at about the same time."""

PROBE_TIMEOUT: Final = scaled(0.5)

DAEMON_REPLIES: Final = "the host's daemon replies"

CONNECT_TIMEOUT: Final = scaled(1.2)
"""The timeout for a TCP connection. A lost SYN is sent again after one second (RFC 6298)."""


class Witness:
    """Observes the daemons and the heartbeats of other hosts. The class is thread-safe."""

    def __init__(self, loop: LoopHandle, peers: Peers, read_site: Callable[[], Intent]) -> None:
        self._loop = loop
        self._peers = peers
        self._read_site = read_site
        self._locks: dict[str, threading.Lock] = {}
        # For each host, this holds the time of the last observation and the evidence that it found.
        self._cache: dict[str, tuple[float, str]] = {}

    def observe(self, host: str) -> LivenessView:
        """Return whether this host sees a sign of life from `host`. The call can take a few seconds.

        Raises NotFound for an unknown host, and Unreachable if this host's own switch does not work.
        """
        if host not in self._peers.registered() and not any(
            host in stored.hosts for stored in self._read_site().values()
        ):
            raise NotFound(f"unknown host '{host}'", "to list the hosts, run: vswitchctl show hosts")
        with self._locks.setdefault(host, threading.Lock()):
            observed_at, evidence = self._cache.get(host, (-inf, ""))
            if time.monotonic() - observed_at > CACHE_INTERVAL:
                evidence = self._find_evidence(host)
                self._cache[host] = time.monotonic(), evidence
        return LivenessView(name=host, seen=bool(evidence), evidence=evidence)

    def _find_evidence(self, host: str) -> str:
        """Describe the first sign of life from a host, or return '' if there is none."""
        if host == self._loop.host or is_host_alive(self._peers, host):
            return DAEMON_REPLIES
        snapshot = self._loop.snapshot()
        last_pass = snapshot.last_pass
        ovs = last_pass.ovs
        if ovs is None or last_pass.stale:
            raise self._cannot_observe()
        layouts = list(list_layouts(HealthSnapshot(self._loop.host, self._loop.read_intent(), last_pass)))
        nodes = _nodes_on(host, layouts)
        tunnels = set[PortKey]()
        for port, (topology, *bridges) in last_pass.desired.tunnels.items():
            ends_on_host = any((topology, bridge) in nodes for bridge in bridges)
            if ends_on_host and port in ovs.ofports:
                tunnels.add(port)
        if tunnels - snapshot.verdicts.ports_with(Symptom.DOWN):
            return "the host sends heartbeats in a tunnel"
        for topology, node in nodes:
            sender = mark(topology, node)  # A node identifies itself with this mark in its heartbeats.
            if any(ids_of(sender, senders) for senders in ovs.heard.values()):
                return "the host sends heartbeats on the LAN"
        # Only gateway hosts send heartbeats on a LAN, but every switch replies to a VLAN probe.
        paths = self._choose_probe_paths(host, layouts, ovs)
        if paths:
            replies = probe_paths(self._loop.openflow, ovs.ofports, paths, PROBE_TIMEOUT)
            if not replies:  # An unanswered probe is omitted if the local switch has failed its self-test.
                raise self._cannot_observe()
            return "the host's switch replies on the LAN" if any(replies.values()) else ""
        # Without a shared network, only a reply from the host's kernel can show that the host is alive while
        # its daemon is stopped.
        if not tunnels and self._does_kernel_reply(host):
            return "the host's kernel replies"
        return ""

    def _choose_probe_paths(
        self, host: str, layouts: list[tuple[Stored, Layout]], ovs: ObservedOvs
    ) -> list[VlanPath]:
        """Return the VLANs to probe, among those that an attached uplink shares with `host`."""
        paths = []
        for stored, layout in layouts:
            for path in _shared_vlans(stored, layout, self._loop.host, host):
                if path.uplink.port in ovs.ofports:
                    paths.append(path)
        return paths[:MAX_PROBES_PER_ROUND]

    def _does_kernel_reply(self, host: str) -> bool:
        registration = self._peers.registered().get(host)
        if registration is None:
            return False
        address, port = split_socket_address(registration.address)
        if not port.isdecimal():
            return False
        error = probe_port((address.strip("[]"), int(port)), CONNECT_TIMEOUT)
        # A refused connection is also a reply from the kernel.
        return error is None or isinstance(error, ConnectionRefusedError)

    def _cannot_observe(self) -> Unreachable:
        return Unreachable(
            f"host {self._loop.host} cannot observe heartbeats, because its own switch is not ready",
            f"to find the cause, run: vswitchctl doctor --host {self._loop.host}",
        )


def _nodes_on(host: str, layouts: list[tuple[Stored, Layout]]) -> set[tuple[str, str]]:
    """Return a pair (topology, node) for each node that the layouts place on a host."""
    nodes = set()
    for stored, layout in layouts:
        for node, place in layout.places.items():
            if place == host:
                nodes.add((stored.topology.name, node))
    return nodes


def _shared_vlans(stored: Stored, layout: Layout, own_host: str, host: str) -> Iterator[VlanPath]:
    own_uplinks = [uplink for uplink in layout.uplinks.values() if uplink.place == own_host]
    peer_uplinks = [uplink for uplink in layout.uplinks.values() if uplink.place == host]
    if not (own_uplinks and peer_uplinks):
        return
    for network, lans in wires(stored.topology).lans.items():
        for own in own_uplinks:
            for peer in peer_uplinks:
                if own.name in lans and lans[own.name] == lans.get(peer.name):
                    yield VlanPath(network, own, peer)
