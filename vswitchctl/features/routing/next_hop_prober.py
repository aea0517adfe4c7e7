"""Send probes to next hops, and find out from the counters of flows which next hops have replied."""

import time
from collections.abc import Callable, Collection, Mapping
from typing import Final

from openflow_apps.routing.next_hop import learned_cookie
from openflow_apps.routing.next_hop_probes import reply_flows, request
from vswitchctl.diagnostics.health.check import PROBE_TIMEOUT
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.errors import Unreachable
from vswitchctl.model.flow import FlowKey, cookie
from vswitchctl.model.switch import NextHopProbe
from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.memo import function_cache
from vswitchctl.runtime.time_scale import scaled

PROBE_INTERVAL: Final = PROBE_TIMEOUT / 4
POLL_INTERVAL: Final = scaled(0.05)
"""The initial seconds between polls of the flow counters. The wait then doubles, up to PROBE_INTERVAL."""

COUNTER_DELAY: Final = scaled(0.6)
"""The extra seconds to wait until the last probe reply appears in the flow counters.

Open vSwitch adds the packets of cached datapath flows to the OpenFlow counters at least every 500 ms
(`max-revalidator` in ovs-vswitchd.conf.db(5)).
"""

Address = tuple[str, str, int, int]
"""Identifies a next hop by its topology, its network, its IP version and its address."""


_cached_request = function_cache(maxsize=512)(request)
"""Each health check sends the same requests, and building a frame is slow."""


def address_of(probe: NextHopProbe) -> Address:
    return probe.owner.topology, probe.network, probe.version, probe.address


class _BridgeProbes:
    """Tracks the unanswered next-hop probes of one bridge. Each method may raise Unreachable."""

    def __init__(self, openflow: OpenFlowDriver, bridge: str, probes: Collection[NextHopProbe]) -> None:
        self._openflow = openflow
        self._bridge = bridge
        self.waiting = {probe: tuple(reply_flows(probe)) for probe in probes}
        """Maps each unanswered probe to the flows that count its replies."""
        self._requests = {probe: _cached_request(probe) for probe in probes}
        self._packets_before, _ = self._read()

    def _read(self) -> tuple[Mapping[FlowKey, int], Collection[int]]:
        """Return the packet counters and the cookies of the flows that record the replies to probes."""
        cookies = {cookie(flow.value) for flows in self.waiting.values() for flow in flows}
        cookies |= {learned_cookie(probe.learned) for probe in self.waiting if probe.learned is not None}
        flows = list(self._openflow.dump_of(self._bridge, cookies)) if cookies else []
        return {flow.key: flow.packets for flow in flows}, {cookie(flow.value) for flow in flows}

    def send(self) -> None:
        self._openflow.send_frames(
            self._bridge, dict.fromkeys(self._requests[probe] for probe in self.waiting)
        )

    def replied(self) -> set[Address]:
        """Return the next hops that have replied to a probe and have a known MAC address."""
        packets, cookies = self._read()
        # A flow's packet counter restarts at 0 when the daemon replaces the flow.
        # Treat any change to a nonzero packet count as a reply, even a decrease.
        counted = {key for key, count in packets.items() if count not in (0, self._packets_before.get(key))}
        return {
            address_of(probe)
            for probe, flows in self.waiting.items()
            if any(flow.key in counted for flow in flows)
            and (probe.learned is None or learned_cookie(probe.learned) in cookies)
        }

    def forget(self, addresses: Collection[Address]) -> None:
        self.waiting = {
            probe: flows for probe, flows in self.waiting.items() if address_of(probe) not in addresses
        }


def _send_requests(bridges: Mapping[str, _BridgeProbes]) -> dict[str, Unreachable]:
    """Send the unanswered probes of each bridge, and return an error for each unreachable bridge."""
    errors = {}
    for name, bridge in bridges.items():
        try:
            bridge.send()
        except Unreachable as error:
            errors[name] = error
    return errors


def probe_next_hops(
    probes: Collection[NextHopProbe], openflow_of: Callable[[str], OpenFlowDriver]
) -> tuple[set[Address], dict[str, Unreachable]]:
    """Probe all next hops at once. Return the next hops that replied, and an error per unreachable bridge."""
    probes_by_bridge = group_by(probes, lambda probe: probe.bridge)
    bridges: dict[str, _BridgeProbes] = {}
    errors: dict[str, Unreachable] = {}
    for name, own_probes in probes_by_bridge.items():
        try:
            bridges[name] = _BridgeProbes(openflow_of(name), name, own_probes)
        except Unreachable as error:
            errors[name] = error
    replied: set[Address] = set()
    began = time.monotonic()
    next_request = began
    deadline = began + PROBE_TIMEOUT + COUNTER_DELAY
    interval = POLL_INTERVAL
    while bridges:
        now = time.monotonic()
        if next_request <= now < began + PROBE_TIMEOUT:
            next_request = now + PROBE_INTERVAL
            errors |= _send_requests(bridges)
            bridges = without_keys(bridges, errors)
        # Poll, because Open vSwitch does not report counter changes.
        next_poll = min(now + interval, deadline)
        if next_request > now:  # Wake up in time for the next round of requests.
            next_poll = min(next_poll, next_request)
        time.sleep(max(0.0, next_poll - now))
        interval = min(2 * interval, PROBE_INTERVAL)
        for name, bridge in bridges.items():
            try:
                replied |= bridge.replied()
            except Unreachable as error:
                errors[name] = error
            bridge.forget(replied)
        bridges = {name: bridge for name, bridge in bridges.items() if bridge.waiting and name not in errors}
        if next_poll >= deadline:
            break
    return replied, errors
