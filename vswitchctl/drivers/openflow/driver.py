"""The OpenFlow driver, which manages the flows, meters, counters and packets of bridges."""

import contextlib
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from struct import Struct

from vswitchctl.drivers.conntrack.packets import Packets
from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT, Channel, Limits
from vswitchctl.drivers.openflow.conntrack_flush import flush_connection
from vswitchctl.drivers.openflow.counters import (
    MeterCount,
    QueueCount,
    read_meter_counts,
    read_queue_counts,
    usage_counts,
)
from vswitchctl.drivers.openflow.deleted_flows import Counts, DeletedFlowCounts, add_flows
from vswitchctl.drivers.openflow.dump_portions import (
    Portion,
    add_table_counts,
    bodies,
    dump_all_flows,
    flows_of,
    request_tables,
    request_together,
)
from vswitchctl.drivers.openflow.groups import Group, read_groups
from vswitchctl.drivers.openflow.meters import ObservedMeters, program_meters, read_meters, request_multipart
from vswitchctl.drivers.openflow.observed import (
    FlowDump,
    FlowFailure,
    MalformedReplyError,
    ObservedFlows,
    add_counts,
    parse_flow_stats,
    records,
)
from vswitchctl.drivers.openflow.os_ken_overrides import Send
from vswitchctl.drivers.openflow.packets import Handler, PacketIns, packet_out, packet_outs
from vswitchctl.drivers.openflow.ports import parse_port_names, parse_port_stats
from vswitchctl.drivers.openflow.program import error_text, program, rehearse
from vswitchctl.drivers.openflow.select_groups import ObservedGroups, group_connection
from vswitchctl.drivers.openflow.session import LocalTransports, Sessions, Transports
from vswitchctl.drivers.openflow.wire import (
    MessageType,
    barrier,
    flush_zone,
    group_stats_request,
    port_names_request,
    port_request,
    table_request,
)
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.model.flow import CountedFlow, FlowKey, FlowTable, table_id
from vswitchctl.model.group import OUR_GROUPS, GroupTable
from vswitchctl.model.meter import MeterValue
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.counters import BridgeCounts, FinalCount, FinalCounts, PortCounts
from vswitchctl.pipeline.punt import PacketIn, PacketOut
from vswitchctl.pipeline.tables import RULE_TABLES
from vswitchctl.runtime.differences import only_keys
from vswitchctl.runtime.time_scale import scaled

SESSION_TIMEOUT = scaled(5.0)
"""The maximum number of seconds that a request waits for the OpenFlow connection to open."""

_GROUP_STATS = Struct(">H2xI")
"""The length and the group ID, with which ofp_group_stats begins (OpenFlow 1.4.1 section 7.3.5.10)."""


class OpenFlowDriver:
    """Manages the flows, meters and packets of the bridges of one Open vSwitch.

    Four callbacks report events. They must do no I/O. They may run concurrently, because each bridge has its
    own thread.

    - `on_change` runs when another program changes flows, or an OpenFlow session opens or closes.
    - `on_session` runs when an OpenFlow session opens or closes.
    - `on_port` runs when a port changes, for example when its link goes down.
    - `on_ports` runs when a port is added or deleted.

    To enable packet-ins, pass the callback `on_packet`. It runs in a separate thread, and returns the frames
    to send in reply.
    """

    def __init__(
        self,
        switch: Path | Callable[[], Path] | Transports,
        on_change: Callable[[str], None] | None = None,
        on_packet: Handler | None = None,
        on_session: Callable[[str, bool], None] | None = None,
        on_port: Callable[[str, str, bool], None] | None = None,
        limits: Limits = Limits(),  # noqa: B008 - A Limits object is immutable.
        on_ports: Callable[[str], None] = lambda bridge: None,
        former: Path | None = None,
    ) -> None:
        """Create the OpenFlow driver without connecting to any bridge.

        For a local switch, `switch` is the directory that contains its sockets, or a function that returns
        that directory. For a remote switch, it is a `Transports` object.

        `former` is the path of a file that stores the counters of deleted flows across restarts.
        """
        if isinstance(switch, Path):
            self._transports: Transports = LocalTransports(lambda: switch)
        elif callable(switch):
            self._transports = LocalTransports(switch)
        else:
            self._transports = switch
        self._monitors_flows = on_change is not None
        self._on_change = on_change or (lambda bridge: None)
        self._on_session = on_session or (lambda bridge, connected: None)
        self._on_port = on_port
        self._limits = limits
        self._on_ports = on_ports
        self._permanent_bridges: frozenset[str] = frozenset()
        self._passive_bridges: frozenset[str] = frozenset()
        self._channels: dict[str, Channel] = {}
        self._dpids: dict[str, int] = {}
        self._wanted: frozenset[str] = frozenset()
        # This condition guards the tables of sessions and locks, and is notified when a session opens.
        self._changed = threading.Condition()
        self._locks: dict[str, threading.Lock] = {}
        # The flows that were just installed in an empty bridge. The next read shares these objects.
        self._sent: dict[str, FlowTable] = {}
        self.final_counts = FinalCounts()
        self._deleted_counts = DeletedFlowCounts(former)
        self._packets = None if on_packet is None else PacketIns(on_packet, self._send_packet)
        self._sessions = Sessions(self._transports, self)

    def keep(self, bridges: Collection[str]) -> None:
        """Open OpenFlow sessions with these bridges, and keep the sessions open permanently."""
        self._permanent_bridges = frozenset(bridges)
        self.connect(())

    def connect(self, bridges: Collection[str]) -> None:
        """Maintain OpenFlow sessions with the given bridges, and disconnect from other bridges.

        Sessions open in the background and reconnect automatically. Bridges that were passed to `keep()`
        always stay connected.
        """
        bridges = self._permanent_bridges.union(bridges)
        with self._changed:
            self._wanted = bridges
            self._locks = {name: self._locks.get(name, threading.Lock()) for name in self._wanted}
        self._sessions.want(bridges)

    def set_passive(self, bridges: Collection[str]) -> None:
        """Set the bridges that belong to a user's controller. The daemon only reads from these bridges.

        Their sessions receive neither packets nor flow changes, and install no meter for packet-ins.
        """
        changed = self._passive_bridges.symmetric_difference(bridges)
        self._passive_bridges = frozenset(bridges)
        # A session subscribes to events when it opens, so close and reopen the affected sessions.
        if changed & self._wanted:
            self._sessions.want(self._wanted - changed)
            self._sessions.want(self._wanted)

    def is_passive(self, bridge: str) -> bool:
        return bridge in self._passive_bridges

    def connected(self, bridge: str) -> bool:
        with self._changed:
            return bridge in self._channels

    def unmetered_bridges(self) -> list[str]:
        """Return the bridges that have refused the meter for packet-ins."""
        with self._changed:
            return sorted(name for name, channel in self._channels.items() if channel.has_refused_meter)

    def datapath_id(self, bridge: str) -> int | None:
        """Return the datapath ID that a bridge has reported, or None if it has no session."""
        return self._dpids.get(bridge)

    def reach(self, bridge: str) -> None:
        """Wait until the bridge has an OpenFlow session, or raise Unreachable after a timeout."""
        with self._channel(bridge):
            pass

    def reach_all(self, bridges: Collection[str], timeout: float = SESSION_TIMEOUT) -> dict[str, Unreachable]:
        """Wait at most `timeout` seconds in total until all given bridges have a session.

        Return an error for each bridge that still has no session.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._channels.keys() >= set(bridges), timeout)
            missing = set(bridges) - self._channels.keys()
        return {bridge: self._no_session_error(bridge) for bridge in missing}

    def read(self, bridge: str, timeout: float = REPLY_TIMEOUT) -> ObservedFlows:
        """Read all flows of the bridge. Raises Unreachable if no reply arrives for `timeout` seconds.

        Large flow tables are not read atomically. If another program changes flows during the read, the
        driver reports the change through `on_change`.
        """
        with self._channel(bridge) as channel, self._translate_parse_errors(bridge):
            return parse_flow_stats(dump_all_flows(channel, timeout), self._sent.pop(bridge, None))

    def dump(self, bridge: str) -> FlowDump:
        """Return all flows of the bridge with their counters, including the flows of other programs.

        Raises Unreachable if the switch does not reply.
        """
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            return FlowDump(dump_all_flows(channel, self._limits.silence))

    def dump_tables(self, bridge: str, tables: Collection[int]) -> FlowDump:
        """Return the flows in the given tables with their counters. Raises Unreachable."""
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            return FlowDump(dump_all_flows(channel, self._limits.silence, tables))

    def dump_of(self, bridge: str, cookies: Collection[int]) -> FlowDump:
        """Return the flows that have these cookies, with their counters.

        `cookies` must not be empty. Raises Unreachable.
        """
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            return FlowDump(flows_of(channel, cookies, self._limits.silence))

    def read_of(self, bridge: str, cookies: Collection[int], timeout: float = REPLY_TIMEOUT) -> ObservedFlows:
        """Read the bridge's flows that have the given cookies. Raises Unreachable.

        The cost depends only on the number of selected flows, and not on the size of the flow tables.
        """
        if not cookies:
            return ObservedFlows()
        with self._channel(bridge) as channel, self._translate_parse_errors(bridge):
            return parse_flow_stats(flows_of(channel, cookies, timeout), self._sent.pop(bridge, None))

    def counts(self, bridge: str, tables: Collection[int]) -> dict[int, tuple[int, int]]:
        """Return the packet and byte counts of vswitchctl's flows in the given tables, summed by cookie.

        The sums include any counters that the driver saved when it deleted flows. Raises Unreachable.
        """
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            totals = self._deleted_counts.of(bridge)
            for body in request_together(channel, list(map(Portion, tables)), self._limits.silence):
                add_counts(totals, body)
        return totals

    def counters(self, bridge: str, tables: Collection[int]) -> BridgeCounts:
        """Read the statistics of a bridge. Raises Unreachable.

        The result contains:

        - the counters of each port
        - the number of flows in each table
        - the packet and byte counts per cookie, for the flows in the given tables
        """
        ports: dict[int, PortCounts] = {}
        flows_per_table: dict[int, int] = {}
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            moment = time.monotonic()
            counts_by_cookie = self._deleted_counts.of(bridge)
            ports_xid, tables_xid = channel.reserve(2)
            channel.send([port_request(ports_xid) + table_request(tables_xid)])
            for body in bodies(channel, ports_xid, self._limits.silence):
                ports.update(parse_port_stats(body))
            for body in bodies(channel, tables_xid, self._limits.silence):
                add_table_counts(flows_per_table, body)
            for body in request_tables(channel, flows_per_table, tables, self._limits.silence):
                add_counts(counts_by_cookie, body)
        return BridgeCounts(ports, flows_per_table, counts_by_cookie, moment)

    def exhausted_requests(self) -> dict[tuple[str, int], float]:
        """Return when a tenant last exceeded its ARP requests, by the bridge and the tag of the network."""
        return {} if self._packets is None else self._packets.exhausted_requests()

    def waiting_packets(self) -> tuple[int, int]:
        """Return the number of queued packet-ins and the total number that the queue has dropped."""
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
        """Add, replace and delete flows atomically, and return the flows that the switch rejected.

        Pass `blank=True` if the bridge has no flows from vswitchctl yet. For speed, the update is then split
        into several OpenFlow bundles.

        `counted` is a collection of flow cookies. When the driver deletes a flow with one of these cookies,
        it saves the flow's counters.

        Raises Unreachable if the session is lost, and ApplyError if the switch rejects a whole bundle.
        """
        with self._channel(bridge) as channel, self._translate_parse_errors(bridge):
            counted_flows: tuple[CountedFlow, ...] = ()
            if counted:  # Read the counters first, because they disappear with the flows.
                counted_flows = tuple(FlowDump(flows_of(channel, counted, REPLY_TIMEOUT)))
            if blank:
                # Keep these flow objects. Reusing them saves memory when the flows are read back.
                self._sent[bridge] = add
            refused = program(channel, add, remove, REPLY_TIMEOUT, progress or (lambda count: None), blank)
            deleted_keys = frozenset(remove) - {failure.key for failure in refused}
            deleted = [flow for flow in counted_flows if flow.key in deleted_keys]
            self._deleted_counts.add(bridge, (flow for flow in deleted if table_id(flow.key) in RULE_TABLES))
            outside: Counts = {}
            add_flows(outside, (flow for flow in deleted if table_id(flow.key) not in RULE_TABLES))
            self._report_final_counts(bridge, outside)
            return refused

    def _report_final_counts(self, bridge: str, counts: Counts) -> None:
        for number, values in counts.items():
            self.final_counts.append(FinalCount((bridge, number), values, time.monotonic()))

    def deleted_counts(self, bridge: str) -> dict[int, tuple[int, int]]:
        """Return the packet and byte counts that were saved when flows were deleted, by cookie."""
        return self._deleted_counts.of(bridge)

    def forget_counts(self, cookies: Iterable[int]) -> None:
        """Discard the packet and byte counts that were saved when flows with these cookies were deleted."""
        self._deleted_counts.forget(cookies)

    def rehearse(self, bridge: str, flows: FlowTable) -> list[FlowFailure]:
        """Return the flows that the switch would refuse, with the reasons, without installing any flow.

        Raises Unreachable if the session is lost, and ApplyError if the switch does not support bundles.
        """
        with self._channel(bridge, self._limits.turn) as channel:
            return rehearse(channel, flows, self._limits.silence)

    def rehearse_apart(self, bridge: str, flows: FlowTable) -> list[FlowFailure]:
        """Do a dry run on a temporary OpenFlow connection, and return the flows that the switch rejects."""
        with self._temporary_driver(bridge) as driver:
            return driver.rehearse(bridge, flows)

    def read_apart(self, bridge: str) -> ObservedFlows:
        """Read all flows of the bridge through a separate, temporary OpenFlow connection.

        Opening and closing that connection does not trigger the driver's callbacks.
        """
        with self._temporary_driver(bridge) as driver:
            return driver.read(bridge)

    @contextlib.contextmanager
    def _temporary_driver(self, bridge: str) -> Iterator[OpenFlowDriver]:
        with contextlib.closing(OpenFlowDriver(self._transports, limits=self._limits)) as driver:
            driver.connect([bridge])
            yield driver

    def ports(self, bridge: str) -> dict[str, int]:
        """Map the name of each port to its OpenFlow port number. Raises Unreachable or ApplyError."""
        with self._channel(bridge) as channel, self._translate_parse_errors(bridge):
            replies = request_multipart(channel, port_names_request, REPLY_TIMEOUT, "ports")
            return {name: number for body in replies for name, number in parse_port_names(body)}

    def read_groups(self, bridge: str) -> ObservedGroups:
        """Read the groups of vswitchctl, and count all others. Raises Unreachable or ApplyError."""
        numbers = list[int]()
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            replies = request_multipart(channel, group_stats_request, SESSION_TIMEOUT, "groups")
            for body in replies:
                numbers += [number for _, _, (_, number) in records(body, _GROUP_STATS, "ofp_group_stats")]
        foreign = sum(number not in OUR_GROUPS for number in numbers)
        if foreign == len(numbers):
            return ObservedGroups(foreign=foreign)
        with group_connection(self._transports, bridge) as connection:
            return ObservedGroups(connection.read(), foreign)

    def apply_groups(
        self, bridge: str, put: GroupTable, present: Collection[int], remove: Collection[int]
    ) -> dict[int, str]:
        """Add, modify and delete groups, and return the error for each group ID that the switch refused.

        The groups in `present` are modified instead of added. Deleting a group deletes the flows that use it.
        Raises Unreachable, or ApplyError if the bridge does not allow OpenFlow 1.5.
        """
        with group_connection(self._transports, bridge) as connection:
            return connection.write(put, present, remove)

    def groups(self, bridge: str) -> list[Group]:
        """Return the groups of the bridge with their counters. Raises Unreachable or ApplyError."""
        return self.ask(bridge, lambda channel: list(read_groups(channel, self._limits.silence)))

    def ask[T](self, bridge: str, read: Callable[[Channel], T]) -> T:
        """Let a function send requests in the bridge's session, and return its result. Raises Unreachable."""
        with self._channel(bridge, self._limits.turn) as channel, self._translate_parse_errors(bridge):
            return read(channel)

    def read_meters(self, bridge: str) -> ObservedMeters:
        """Read all meters of the bridge.

        Raises Unreachable if the session is lost, and ApplyError if the datapath does not support meters.
        """
        with self._channel(bridge) as channel:
            return read_meters(channel, REPLY_TIMEOUT)

    def apply_meters(
        self, bridge: str, put: Mapping[int, MeterValue], present: Collection[int], remove: Collection[int]
    ) -> dict[int, str]:
        """Add, modify and delete meters, and return the error for each meter ID that the switch refused.

        The caller lists the IDs of the bridge's existing meters in `present`, so that those meters are
        modified instead of added. Deleting a meter deletes the flows that use it. Raises Unreachable.
        """
        with self._channel(bridge) as channel:
            if present or remove:  # A change resets the counters of a meter.
                meters = only_keys(read_meter_counts(channel, REPLY_TIMEOUT), {*present, *remove})
                self._report_final_counts(bridge, usage_counts(meters))
            return program_meters(channel, put, present, remove, REPLY_TIMEOUT)

    def meter_counts(self, bridge: str) -> dict[int, MeterCount]:
        """Return the counters of the bridge's meters, keyed by meter ID. Raises Unreachable or ApplyError."""
        with self._channel(bridge, self._limits.turn) as channel:
            return read_meter_counts(channel, self._limits.silence)

    def queue_counts(self, bridge: str) -> dict[tuple[int, int], QueueCount]:
        """Return the bridge's queue counters, keyed by port and queue. Raises Unreachable or ApplyError."""
        with self._channel(bridge, self._limits.turn) as channel:
            return read_queue_counts(channel, self._limits.silence)

    def send_packets(self, bridge: str, packets: Iterable[Packets]) -> None:
        """Send batches of packet-outs, and wait until the switch has processed all batches.

        Errors for individual packets are not reported. Raises Unreachable.
        """
        with self._channel(bridge) as channel:
            (xid,) = channel.reserve(1)
            channel.send(buffer for batch in packets for buffer in packet_outs(batch))
            channel.send([barrier(xid)])
            list(channel.replies(xid, REPLY_TIMEOUT))

    def send_frames(self, bridge: str, frames: Iterable[PacketOut]) -> None:
        """Send packet-outs without waiting for a result. The frames are lost if the bridge has no session."""
        self._send_packet(bridge, b"".join(map(packet_out, frames)))

    @contextlib.contextmanager
    def listening(self, opcode: int, listener: Callable[[PacketIn], None]) -> Iterator[None]:
        """Call `listener` for each packet-in with the given opcode while the `with` block runs.

        The opcode says why a flow sent the packet to the controller, for example for logging. All listeners
        of an opcode get each packet, and none of them may block.
        """
        listeners = [] if self._packets is None else self._packets.listeners
        listeners.append((opcode, listener))
        try:
            yield
        finally:
            listeners.remove((opcode, listener))

    def flush_connections(self, bridge: str, connections: Collection[Connection]) -> None:
        """Delete the conntrack entries of the given connections, and ignore entries that no longer exist.

        Raises Unreachable if the session is lost, and ApplyError if the switch refuses.
        """
        self._flush(bridge, flush_connection, connections, "delete a connection")

    def flush_zones(self, bridge: str, zones: Collection[int]) -> None:
        """Delete all entries of the given conntrack zones in the bridge's datapath.

        Raises Unreachable if the session is lost, and ApplyError if the switch refuses.
        """
        self._flush(bridge, flush_zone, zones, "flush a conntrack zone")

    def _flush[T](
        self, bridge: str, build_request: Callable[[int, T], bytes], items: Collection[T], operation: str
    ) -> None:
        """Flush connections or whole zones from conntrack, and wait until the switch has finished.

        If the switch refuses, raise ApplyError. The error message includes `operation`,
        for example 'delete a connection'.
        """
        with self._channel(bridge) as channel:
            *item_xids, barrier_xid = channel.reserve(len(items) + 1)
            requests = [build_request(xid, item) for xid, item in zip(item_xids, items, strict=False)]
            channel.send([b"".join(requests) + barrier(barrier_xid)])
            errors = [
                reply
                for reply in channel.replies(barrier_xid, REPLY_TIMEOUT)
                if reply.kind == MessageType.ERROR
            ]
        if errors:
            raise ApplyError(
                f"bridge '{bridge}' refused the request to {operation}. The OpenFlow error is: "
                f"{error_text(errors[0].data)}"
            )

    def close(self) -> None:
        """Close all OpenFlow sessions and stop their threads."""
        self._wanted = frozenset()  # These sessions are not reported as lost.
        self._sessions.close()
        if self._packets is not None:
            self._packets.close()

    # Each OpenFlow session calls the following event handlers from its own thread.

    def session_up(self, bridge: str, send: Send, dpid: int) -> None:
        packets = self._packets
        channel = Channel(
            bridge,
            send,
            on_drift=self._on_change,
            on_packet=None if packets is None else packets.put,
            on_port=self._on_port,
            limits=self._limits,
            on_ports=self._on_ports,
        )
        is_active = not self.is_passive(bridge)
        if self._monitors_flows and is_active:
            channel.monitor()
        if packets is not None and is_active:
            channel.ask_for_packets()
        # Call `on_change` before other threads can use the session, or the flows might be read twice.
        self._on_change(bridge)
        with self._changed:
            self._channels[bridge] = channel
            self._dpids[bridge] = dpid
            self._changed.notify_all()
        self._on_session(bridge, True)

    def session_down(self, bridge: str) -> None:
        with self._changed:
            channel = self._channels.pop(bridge, None)
            self._dpids.pop(bridge, None)
        if channel is not None:
            channel.lost()
            self._on_change(bridge)
            if bridge in self._wanted:
                self._on_session(bridge, False)

    def message(self, bridge: str, kind: int, xid: int, data: bytes) -> bool:
        channel = self._channels.get(bridge)
        return channel is not None and channel.message(kind, xid, data)

    def _send_packet(self, bridge: str, packet_out: bytes) -> None:
        with self._changed:
            channel = self._channels.get(bridge)
        if channel is not None:
            channel.send_packet(packet_out)

    @contextlib.contextmanager
    def _channel(self, bridge: str, busy_timeout: float = -1) -> Iterator[Channel]:
        """Reserve the bridge's OpenFlow session for this thread during the `with` block.

        If another thread is using the session, wait at most `busy_timeout` seconds (-1 means no limit).
        Raises Unreachable.
        """
        deadline = time.monotonic() + SESSION_TIMEOUT
        with self._changed:
            lock = self._locks.get(bridge)
            if lock is None:
                raise Unreachable(f"the daemon does not maintain an OpenFlow session with bridge '{bridge}'")
        if not lock.acquire(timeout=busy_timeout):
            raise Unreachable(f"bridge '{bridge}' is busy with other requests", "try again later")
        try:
            with self._changed:
                while bridge not in self._channels:
                    if not self._changed.wait(deadline - time.monotonic()):
                        raise self._no_session_error(bridge)
                channel = self._channels[bridge]
            yield channel
        finally:
            lock.release()

    def _no_session_error(self, bridge: str) -> Unreachable:
        reason = self._sessions.trouble(bridge)
        message = f"there is no OpenFlow session with bridge '{bridge}' at {self._transports.where(bridge)}"
        return Unreachable(
            f"{message}: {reason}" if reason else message,
            "check that ovs-vswitchd is running and that the bridge's protocols include OpenFlow14",
        )

    @contextlib.contextmanager
    def _translate_parse_errors(self, bridge: str) -> Iterator[None]:
        """Raise Unreachable if a reply from the switch cannot be parsed inside the `with` block."""
        try:
            yield
        except MalformedReplyError as error:
            raise Unreachable(f"cannot parse the flows that bridge '{bridge}' sent: {error}") from error
