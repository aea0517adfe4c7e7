"""The OpenFlow driver: sessions with bridges, flows, meters, counters, packet-in, packet-out."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TypeVar

from vswitchctl.drivers.conntrack.packets import Packets
from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT, Channel, Limits
from vswitchctl.drivers.openflow.conntrack_flush import flush_connection
from vswitchctl.drivers.openflow.counters import MeterCount, QueueCount, read_meter_counts, read_queue_counts
from vswitchctl.drivers.openflow.deleted_flows import FormerCounts
from vswitchctl.drivers.openflow.dump_portions import (
    add_table_counts,
    bodies,
    everything,
    flows_of,
    in_turn,
    portions_of,
)
from vswitchctl.drivers.openflow.meters import ObservedMeters, ask, program_meters, read_meters
from vswitchctl.drivers.openflow.observed import (
    FlowDump,
    FlowFailure,
    MalformedReplyError,
    ObservedFlows,
    add_counts,
    parse_flow_stats,
)
from vswitchctl.drivers.openflow.os_ken_overrides import Send
from vswitchctl.drivers.openflow.packets import Handler, PacketIns, packet_out, packet_outs
from vswitchctl.drivers.openflow.ports import parse_port_names, parse_port_stats
from vswitchctl.drivers.openflow.program import error_text, program, rehearse
from vswitchctl.drivers.openflow.session import LocalTransports, Sessions, Transports
from vswitchctl.drivers.openflow.wire import (
    MessageType,
    barrier,
    flow_request,
    flush_zone,
    port_names_request,
    port_request,
    table_request,
)
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.model.flow import FlowKey, FlowTable
from vswitchctl.model.meter import MeterValue
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.counters import BridgeCounts, PortCounts
from vswitchctl.pipeline.punt import PacketIn, PacketOut
from vswitchctl.time_scale import scaled

SESSION_TIMEOUT = scaled(5.0)
"""Seconds to wait for a session that is being established."""

T = TypeVar("T")


class OpenFlowDriver:
    """Flows, meters and packets of the bridges of one Open vSwitch.

    Callbacks: on_change(bridge) after foreign changes to its flows, and when its session is established or
    lost; on_session(bridge, connected); on_port(bridge, port, up); on_ports(bridge) when a port was added or
    deleted. They run in a session's thread, those of different bridges concurrently, and must do no I/O.
    on_packet(packet) is called, in a thread of its own, with each packet-in of an owned flow, and returns the
    frames to send in answer. Without it, packet-ins are off.
    """

    def __init__(
        self,
        doors: Path | Callable[[], Path] | Transports,
        on_change: Callable[[str], None] | None = None,
        on_packet: Handler | None = None,
        on_session: Callable[[str, bool], None] | None = None,
        on_port: Callable[[str, str, bool], None] | None = None,
        limits: Limits = Limits(),  # noqa: B008  # frozen
        on_ports: Callable[[str], None] = lambda bridge: None,
        former: Path | None = None,
    ) -> None:
        """doors: Open vSwitch's run directory, or a function for it; or connections to remote switches.

        former: a file that keeps the counters of deleted flows across restarts.
        """
        if isinstance(doors, Path):
            self._doors: Transports = LocalTransports(lambda: doors)
        else:
            self._doors = LocalTransports(doors) if callable(doors) else doors
        self._on_change = on_change or (lambda bridge: None)
        self._on_session = on_session or (lambda bridge, connected: None)
        self._on_port = on_port
        self._limits = limits
        self._on_ports = on_ports
        self._kept: frozenset[str] = frozenset()
        self._channels: dict[str, Channel] = {}
        self._wanted: frozenset[str] = frozenset()
        self._changed = threading.Condition()
        self._locks: dict[str, threading.Lock] = {}
        self._sent: dict[str, FlowTable] = {}
        self._former = FormerCounts(former)
        self._packets = None if on_packet is None else PacketIns(on_packet, self._send_packet)
        self._sessions = Sessions(self._doors, self)

    def keep(self, bridges: Collection[str]) -> None:
        """Establish sessions with these bridges, and exempt them from being ended by `connect`."""
        self._kept = frozenset(bridges)
        self.connect(())

    def connect(self, bridges: Collection[str]) -> None:
        """Keep sessions with exactly these bridges, and reconnect lost ones. Returns at once."""
        bridges = self._kept.union(bridges)
        with self._changed:
            self._wanted = bridges
            self._locks = {name: self._locks.get(name, threading.Lock()) for name in self._wanted}
        self._sessions.want(bridges)

    def connected(self, bridge: str) -> bool:
        with self._changed:
            return bridge in self._channels

    def reach(self, bridge: str) -> None:
        """Wait for a session: `on_change` reports all changes from then on. Raises Unreachable."""
        with self._channel(bridge):
            pass

    def reach_all(self, bridges: Collection[str], timeout: float = SESSION_TIMEOUT) -> dict[str, Unreachable]:
        """Wait for sessions with all of these, with one timeout for all; bridge -> error if it has none."""
        with self._changed:
            self._changed.wait_for(lambda: self._channels.keys() >= set(bridges), timeout)
            missing = set(bridges) - self._channels.keys()
        return {bridge: self._no_session(bridge) for bridge in missing}

    def read(self, bridge: str, timeout: float = REPLY_TIMEOUT) -> ObservedFlows:
        """Every flow of the bridge. timeout: seconds of silence. Raises Unreachable.

        A large dump is no atomic snapshot: `on_change` reports foreign changes made meanwhile.
        """
        with self._channel(bridge) as channel, self._readable(bridge):
            return parse_flow_stats(everything(channel, timeout), self._sent.pop(bridge, None))

    def dump(self, bridge: str) -> FlowDump:
        """Every flow of the bridge with its counters, owned or foreign. Raises Unreachable."""
        with self._channel(bridge, self._limits.turn) as channel, self._readable(bridge):
            return FlowDump(everything(channel, self._limits.silence))

    def dump_tables(self, bridge: str, tables: Collection[int]) -> FlowDump:
        """As `dump`, for these tables only. Raises Unreachable."""
        with self._channel(bridge, self._limits.turn) as channel, self._readable(bridge):
            return FlowDump(everything(channel, self._limits.silence, tables))

    def dump_of(self, bridge: str, cookies: Collection[int]) -> FlowDump:
        """Return the flows that have these cookies, with their counters.

        `cookies` must not be empty. Raises Unreachable.
        """
        with self._channel(bridge, self._limits.turn) as channel, self._readable(bridge):
            return FlowDump(flows_of(channel, cookies, self._limits.silence))

    def read_of(self, bridge: str, cookies: Collection[int], timeout: float = REPLY_TIMEOUT) -> ObservedFlows:
        """The bridge's flows with these cookies, at a cost by their number alone. Raises Unreachable."""
        if not cookies:
            return ObservedFlows()
        with self._channel(bridge) as channel, self._readable(bridge):
            return parse_flow_stats(flows_of(channel, cookies, timeout), self._sent.pop(bridge, None))

    def counts(self, bridge: str, tables: Collection[int]) -> dict[int, tuple[int, int]]:
        """(packets, bytes) of owned flows in these tables, summed by cookie.

        Deleted flows are included if `apply` was given their cookies as `counted`. Raises Unreachable.
        """
        with self._channel(bridge, self._limits.turn) as channel, self._readable(bridge):
            totals = self._former.of(bridge)
            xids = channel.reserve(len(tables))
            channel.send([b"".join(flow_request(*pair) for pair in zip(xids, tables, strict=True))])
            for body in bodies(channel, xids[-1], self._limits.silence):
                add_counts(totals, body)
        return totals

    def counters(self, bridge: str, tables: Collection[int]) -> BridgeCounts:
        """Counters of the bridge's ports, flows per table, and the result of `counts` for these tables.

        A large table is read in portions. Raises Unreachable.
        """
        ports: dict[int, PortCounts] = {}
        flows: dict[int, int] = {}
        with self._channel(bridge, self._limits.turn) as channel, self._readable(bridge):
            rules = self._former.of(bridge)
            first, second = channel.reserve(2)
            channel.send([port_request(first) + table_request(second)])
            for body in bodies(channel, first, self._limits.silence):
                ports.update(parse_port_stats(body))
            for body in bodies(channel, second, self._limits.silence):
                add_table_counts(flows, body)
            wanted = portions_of(flows, tables)
            for body in in_turn(channel, wanted, self._limits.silence):
                add_counts(rules, body)
        return BridgeCounts(ports, flows, rules, time.monotonic())

    def waiting_packets(self) -> tuple[int, int]:
        """(packet-ins in the queue, packet-ins dropped from it since the start)."""
        return (0, 0) if self._packets is None else (self._packets.waiting, self._packets.dropped)

    def apply(
        self,
        bridge: str,
        add: FlowTable,
        remove: Collection[FlowKey],
        progress: Callable[[int], None] | None = None,
        counted: Collection[int] = (),
        *,
        blank: bool = False,
    ) -> list[FlowFailure]:
        """Add (or replace) and remove flows in one atomic bundle; returns the flows that the switch refused.

        blank: the bridge has no owned flows yet, and is programmed faster in parts.

        Only flows with our cookie magic are removed. `counts` keeps the counters of removed flows with the
        cookies `counted`. Raises Unreachable, or ApplyError where the switch refuses without naming a flow.
        """
        with self._channel(bridge) as channel, self._readable(bridge):
            last = tuple(FlowDump(flows_of(channel, counted, REPLY_TIMEOUT))) if counted else ()
            if blank:
                self._sent[bridge] = add  # all of it is read next
            refused = program(channel, add, remove, REPLY_TIMEOUT, progress or (lambda count: None), blank)
            going = frozenset(remove) - {failure.key for failure in refused}
            self._former.add(bridge, (flow for flow in last if flow.key in going))
            return refused

    def forget_counts(self, cookies: Iterable[int]) -> None:
        """Drop the saved counters of deleted flows with these cookies."""
        self._former.forget(cookies)

    def rehearse(self, bridge: str, flows: FlowTable) -> list[FlowFailure]:
        """Dry run: the flows that the switch would refuse, with the reason; none is applied.

        Raises Unreachable, or ApplyError where the switch does not support bundles.
        """
        with self._channel(bridge, self._limits.turn) as channel:
            return rehearse(channel, flows, self._limits.silence)

    def rehearse_apart(self, bridge: str, flows: FlowTable) -> list[FlowFailure]:
        """As `rehearse`, with a temporary session that triggers no callbacks."""
        with self._apart(bridge) as alone:
            return alone.rehearse(bridge, flows)

    def read_apart(self, bridge: str) -> ObservedFlows:
        """As `read`, with a temporary session that triggers no callbacks."""
        with self._apart(bridge) as alone:
            return alone.read(bridge)

    @contextlib.contextmanager
    def _apart(self, bridge: str) -> Iterator[OpenFlowDriver]:
        with contextlib.closing(OpenFlowDriver(self._doors, limits=self._limits)) as alone:
            alone.connect([bridge])
            yield alone

    def ports(self, bridge: str) -> dict[str, int]:
        """Name -> OpenFlow number of every port. Raises Unreachable, ApplyError."""
        with self._channel(bridge) as channel, self._readable(bridge):
            bodies = ask(channel, port_names_request, REPLY_TIMEOUT, "ports")
            return {name: number for body in bodies for name, number in parse_port_names(body)}

    def read_meters(self, bridge: str) -> ObservedMeters:
        """Every meter of the bridge. Raises Unreachable, or ApplyError where its datapath has none."""
        with self._channel(bridge) as channel:
            return read_meters(channel, REPLY_TIMEOUT)

    def apply_meters(
        self, bridge: str, put: Mapping[int, MeterValue], present: Collection[int], remove: Collection[int]
    ) -> dict[int, str]:
        """Add or modify (those in `present`) and remove meters: id -> why the switch refused it.

        Removing a meter deletes the flows that still use it. Raises Unreachable.
        """
        with self._channel(bridge) as channel:
            return program_meters(channel, put, present, remove, REPLY_TIMEOUT)

    def meter_counts(self, bridge: str) -> dict[int, MeterCount]:
        """Counters of the bridge's meters, by id. Raises Unreachable, ApplyError."""
        with self._channel(bridge, self._limits.turn) as channel:
            return read_meter_counts(channel, self._limits.silence)

    def queue_counts(self, bridge: str) -> dict[tuple[int, int], QueueCount]:
        """Counters of the queues of the bridge's ports, by port and queue. Raises Unreachable, ApplyError."""
        with self._channel(bridge, self._limits.turn) as channel:
            return read_queue_counts(channel, self._limits.silence)

    def send_packets(self, bridge: str, packets: Iterable[Packets]) -> None:
        """Send packet-outs that the switch processes as received frames; returns once it has taken them.

        Errors of single frames are not reported. Raises Unreachable.
        """
        with self._channel(bridge) as channel:
            (xid,) = channel.reserve(1)
            channel.send(buffer for some in packets for buffer in packet_outs(some))
            channel.send([barrier(xid)])
            list(channel.replies(xid, REPLY_TIMEOUT))

    def send_frames(self, bridge: str, frames: Iterable[PacketOut]) -> None:
        """Send packet-outs. Returns at once; they are lost where there is no session."""
        self._send_packet(bridge, b"".join(map(packet_out, frames)))

    @contextlib.contextmanager
    def listening(self, opcode: int, listener: Callable[[PacketIn], None]) -> Iterator[None]:
        """Pass the packet-ins of an opcode to a function, which must not block. One listener is allowed."""
        listeners = {} if self._packets is None else self._packets.listeners
        listeners[opcode] = listener
        try:
            yield
        finally:
            del listeners[opcode]

    def flush_connections(self, bridge: str, connections: Collection[Connection]) -> None:
        """Delete the conntrack entries of these connections; one that is gone already is no error.

        Raises Unreachable, or ApplyError where the switch refuses.
        """
        self._flush(bridge, flush_connection, connections, "delete a connection")

    def flush_zones(self, bridge: str, zones: Collection[int]) -> None:
        """Delete all entries of these conntrack zones of the bridge's datapath.

        Raises Unreachable, or ApplyError where the switch refuses.
        """
        self._flush(bridge, flush_zone, zones, "flush a conntrack zone")

    def _flush(self, bridge: str, request: Callable[[int, T], bytes], what: Collection[T], does: str) -> None:
        """request: makes the message for one of `what`. does: what the error says that the switch refuses."""
        with self._channel(bridge) as channel:
            xids = channel.reserve(len(what) + 1)
            requests = [request(xid, flush_xid) for xid, flush_xid in zip(xids, what, strict=False)]
            channel.send([b"".join(requests) + barrier(xids[-1])])
            errors = [r for r in channel.replies(xids[-1], REPLY_TIMEOUT) if r.kind == MessageType.ERROR]
        if errors:
            raise ApplyError(
                f"bridge '{bridge}' refused the request to {does}. The OpenFlow error is: "
                f"{error_text(errors[0].data)}"
            )

    def close(self) -> None:
        """End all sessions and their threads."""
        self._sessions.close()
        if self._packets is not None:
            self._packets.close()

    # -- called by the sessions --------------------------------------------------------------------------

    def session_up(self, bridge: str, send: Send) -> None:
        packets = self._packets
        put = None if packets is None else packets.put
        channel = Channel(bridge, send, self._on_change, put, self._on_port, self._limits, self._on_ports)
        channel.monitor()
        if packets is not None:
            channel.ask_for_packets()
        # Before waiting callers get the session: else this would make them read a second time.
        self._on_change(bridge)
        with self._changed:
            self._channels[bridge] = channel
            self._changed.notify_all()
        self._on_session(bridge, True)

    def session_down(self, bridge: str) -> None:
        with self._changed:
            channel = self._channels.pop(bridge, None)
        if channel is not None:
            channel.lost()
            self._on_change(bridge)
            if bridge in self._wanted:
                self._on_session(bridge, False)

    def message(self, bridge: str, kind: int, xid: int, data: bytes) -> bool:
        channel = self._channels.get(bridge)
        return channel is not None and channel.message(kind, xid, data)

    # -- inside ------------------------------------------------------------------------------------------

    def _send_packet(self, bridge: str, packet_out: bytes) -> None:
        with self._changed:
            channel = self._channels.get(bridge)
        if channel is not None:
            channel.send_packet(packet_out)

    @contextlib.contextmanager
    def _channel(self, bridge: str, turn: float = -1) -> Iterator[Channel]:
        """The bridge's session, locked for one thread. turn: see `Limits`. Raises Unreachable."""
        deadline = time.monotonic() + SESSION_TIMEOUT
        with self._changed:
            lock = self._locks.get(bridge)
            if lock is None:
                raise Unreachable(f"the daemon does not maintain an OpenFlow session with bridge '{bridge}'")
        if not lock.acquire(timeout=turn):
            raise Unreachable(f"bridge '{bridge}' is busy with other requests", "try again later")
        try:
            with self._changed:
                while bridge not in self._channels:
                    if not self._changed.wait(deadline - time.monotonic()):
                        raise self._no_session(bridge)
                channel = self._channels[bridge]
            yield channel
        finally:
            lock.release()

    def _no_session(self, bridge: str) -> Unreachable:
        trouble = self._sessions.trouble(bridge)
        message = f"there is no OpenFlow session with bridge '{bridge}' at {self._doors.where(bridge)}"
        return Unreachable(
            f"{message}: {trouble}" if trouble else message,
            "check that ovs-vswitchd is running and that the bridge's protocols include OpenFlow14",
        )

    @contextlib.contextmanager
    def _readable(self, bridge: str) -> Iterator[None]:
        """Turn MalformedReplyError into Unreachable."""
        try:
            yield
        except MalformedReplyError as error:
            raise Unreachable(f"cannot parse the flows that bridge '{bridge}' sent: {error}") from error
