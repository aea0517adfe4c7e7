"""Send the probes whose source is on this host, and watch this host's ports for other probes.

A probe between two hosts has three steps. Its *near* side is the port of its source, and its *far* side is
the last port on its path:

    1. watch    the far host opens a `Watch` on the devices of the far port
    2. send     the near host injects the packet, and watches the near port for the answer
    3. collect  the far host closes its watch, and reports what it has seen
"""

import threading
import time
from collections.abc import Callable
from ipaddress import ip_address
from typing import Final

from vswitchctl.diagnostics.capture.target import find_target
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.health.vm_history import is_running
from vswitchctl.diagnostics.probing.watch import Watch
from vswitchctl.diagnostics.tracing.entry import find_sender
from vswitchctl.diagnostics.tracing.packet import RST, SYN
from vswitchctl.drivers.netlink.wireguard.hub import is_recent, read_handshakes
from vswitchctl.errors import UserError
from vswitchctl.model.document.nodes import Uplink, Vm, VpnClient
from vswitchctl.model.document.vlan_interfaces import carrier_of
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.views.probe import PortReport, ProbePlan, ProbeSide, ProbeStep, Sighting
from vswitchctl.pipeline.actions import encoded, resubmit
from vswitchctl.pipeline.punt import PacketOut
from vswitchctl.pipeline.tables import CLASSIFY
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.vpn import hub_name
from vswitchctl.topology.resolved.endpoints import resolve_end
lazy from vswitchctl import frames

MAX_RATE: Final = 50
"""A host sends at most this many probes in a second. Further ones wait for their turn."""

REACTION_TIME: Final = scaled(0.15)
"""The source gets this many seconds to react to a SYN-ACK. With a firewall, it may never do so."""


def limit_duration(plan: ProbePlan) -> float:
    """Return a limit for the seconds of a step, which may wait for ARP, an answer and a reset."""
    return scaled(10.0) + 3 * plan.seconds


class LocalProbes:
    """The part of a probe that runs on this host. It has no thread and no socket while it is idle."""

    def __init__(self, loop: LoopHandle, read_names: Callable[[], HostNames]) -> None:
        self._loop = loop
        self._read_names = read_names
        self._turn = threading.Lock()
        self._watches: dict[int, tuple[Watch, threading.Timer]] = {}

    def run(self, step: ProbeStep) -> PortReport:
        if step.action == "send":
            return self._send(step.plan, step.token)
        if step.plan.far is None:
            return PortReport()
        if step.action == "collect":
            return self._collect(step.token)
        self._begin_watch(step.plan, step.plan.far, step.token)
        return PortReport()

    def _begin_watch(self, plan: ProbePlan, far: ProbeSide, token: int) -> None:
        self._require_connected(plan.topology, far.end)
        # The timer ends the watch if the host that has asked for it fails.
        timer = threading.Timer(limit_duration(plan), self._collect, (token,))
        timer.daemon = True
        self._watches[token] = self._watch(plan.topology, far, token), timer
        timer.start()

    def _collect(self, token: int) -> PortReport:
        running = self._watches.pop(token, None)
        if running is None:
            return PortReport(gap="no port was watched")
        watch, timer = running
        timer.cancel()
        with watch:
            return watch.report()

    def _send(self, plan: ProbePlan, token: int) -> PortReport:
        """Send a probe through the whole pipeline, and report what its source gets and does."""
        with self._turn:
            time.sleep(1 / MAX_RATE)
        entry = find_sender(self._read_names(), f"{plan.topology}/{plan.entry}")
        openflow = self._loop.at(entry.bridge).openflow
        if not openflow.connected(entry.bridge):  # A packet-out would be lost without an error.
            openflow.reach(entry.bridge)

        def inject(frame: bytes) -> None:
            openflow.send_frames(entry.bridge, [PacketOut(frame, encoded(resubmit(CLASSIFY)), entry.port)])

        with self._watch(plan.topology, plan.near, token) as watch:
            return _exchange(plan, token, watch, inject)

    def _watch(self, topology: str, side: ProbeSide, token: int) -> Watch:
        names = self._read_names()
        node = resolve_end(names.topology(topology).topology, side.end).node
        end = side.end
        if isinstance(node, Vm):
            self._require_unpaused(node)
            if end in names.vlans:  # Only the VLAN interface of a namespace has a device of its own.
                end = carrier_of(end)
        devices = self._find_devices(names, topology, end)
        if not devices and isinstance(node, Uplink):  # A patch port leads to the bridge of a bond.
            devices = tuple(node.interfaces)
        devices += _find_host_ports(names, end)
        if not devices:
            raise UserError(f"the port of {side.end} has no device on host '{self._loop.host}'")
        return Watch(devices, side.address, token)

    def _require_connected(self, topology: str, end: str) -> None:
        resolved = resolve_end(self._read_names().topology(topology).topology, end)
        node = resolved.node
        if isinstance(node, VpnClient):
            handshakes = read_handshakes(hub_name(topology, node.tenant))
            if not is_recent(handshakes.get(node.key or "")):
                raise UserError(f"VPN client {resolved.node_name} has had no recent handshake", "connect it")

    def _require_unpaused(self, node: Vm) -> None:
        if self._loop.domains is None:
            return
        for vm in self._loop.domains.read().domains:
            if node.domain in (vm.name, vm.uuid) and vm.runs and not is_running(vm):
                raise UserError(f"VM {vm.name} is {vm.state}", "resume it")

    def _find_devices(self, names: HostNames, topology: str, end: str) -> tuple[str, ...]:
        """Return the devices of the switch port that leads to an endpoint or an uplink."""
        for (bridge, port), peer in names.port_peers.items():
            if peer == end and names.port_owners[bridge, port].topology == topology:
                name = names.port_names[bridge, port]
                spec = names.ports[PortKey(bridge, name)]
                return (name,) if spec.type == "internal" else spec.devices(name)
        # The endpoint is behind a Linux bridge.
        target = find_target(names.intent, f"{topology}/{end}", self._loop.host)
        return target.find_device_names(self._loop)


def _find_host_ports(names: HostNames, end: str) -> tuple[str, ...]:
    """Return the ports through which the host itself shares an uplink."""
    return tuple(names.port_names[port] for port, uplink in names.host_shares.items() if uplink == end)


def _resolve_next_hop(
    plan: ProbePlan, sender: frames.Station, watch: Watch, inject: Callable[[bytes], None]
) -> str:
    """Ask for the next hop's MAC address in the name of the source. Return '' if nothing answers."""
    source = plan.near
    ask = frames.neighbour_solicitation if ":" in source.address else frames.arp_request
    inject(ask(sender, ip_address(source.next_hop).packed))
    told = watch.wait(plan.seconds, lambda seen: seen.kind == "answer" and seen.source == source.next_hop)
    return told.source_mac if told else ""


def _exchange(plan: ProbePlan, token: int, watch: Watch, inject: Callable[[bytes], None]) -> PortReport:
    """Send a SYN or an echo request, wait for its answer, and leave no connection half open."""
    source, ports = plan.near, plan.ports
    sender = frames.Station(bytes.fromhex(source.mac.replace(":", "")), ip_address(source.address).packed)
    next_mac = source.next_mac or _resolve_next_hop(plan, sender, watch, inject)
    if not next_mac:
        return watch.report()
    receiver = frames.Station(bytes.fromhex(next_mac.replace(":", "")), ip_address(source.peer).packed)
    if ports is None:
        probe = frames.echo_frame(sender, receiver, token, plan.size)
    else:
        probe = frames.tcp_segment(sender, receiver, ports, seq=token, ack=0, flags=SYN, window=0xFFFF)
    start = time.monotonic()
    inject(probe)
    answer = watch.wait(plan.seconds, lambda seen: _is_answer(plan, seen))
    milliseconds = round(1000 * (time.monotonic() - start), 3)
    if ports is not None and (answer is None or answer.kind == "syn-ack"):
        reset = _await_reset(plan, watch) if answer else None
        if reset is None or reset.destination_mac != next_mac:
            # The destination may hold a half-open connection, also if its answer was lost.
            inject(frames.tcp_segment(sender, receiver, ports, seq=token + 1, ack=token, flags=RST, window=0))
    return watch.report().model_copy(update={"answer": answer, "round_trip_ms": milliseconds})


def _is_answer(plan: ProbePlan, seen: Sighting) -> bool:
    is_from_server = plan.ports and (seen.source, seen.ports) == (plan.near.peer, plan.ports[::-1])
    kinds = ("syn-ack", "refusal") if is_from_server else ("echo-reply", "error")
    return seen.kind in kinds and seen.destination == plan.near.address


def _await_reset(plan: ProbePlan, watch: Watch) -> Sighting | None:
    """Wait for the reset with which a source refuses a SYN-ACK, and longer while it resolves a hop."""
    reset = watch.wait(REACTION_TIME, lambda seen: seen.kind == "reset")
    if reset is None and watch.report().open_questions:
        return watch.wait(plan.seconds, lambda seen: seen.kind == "reset")
    return reset
