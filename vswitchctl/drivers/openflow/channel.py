"""Match the replies of an OpenFlow session to its requests, and dispatch asynchronous messages."""

import contextlib
import logging
import time
from collections.abc import Callable, Iterable, Iterator
from queue import Empty, Queue
from struct import Struct
from typing import NamedTuple

from os_ken.ofproto import ofproto_v1_4 as ofp

from vswitchctl.drivers.openflow.packets import (
    PACKET_OUT_XID,
    is_packet_in,
    limit,
)
from vswitchctl.drivers.openflow.ports import (
    is_port_added_or_deleted,
    parse_port_status,
    reports_blocked_port,
)
from vswitchctl.drivers.openflow.wire import (
    GROUP_MOD_XIDS,
    HEADER,
    MessageType,
    forward_meter_and_group_mods,
    monitor_request,
    set_config,
    set_packet_in_format,
)
from vswitchctl.errors import Unreachable
from vswitchctl.pipeline.app import is_learned_table
from vswitchctl.pipeline.cookies import is_ours
from vswitchctl.pipeline.tables import LEARNED_IDS
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled

_REPLIES = frozenset(
    {MessageType.ERROR, MessageType.MULTIPART_REPLY, MessageType.BARRIER_REPLY, MessageType.BUNDLE_CONTROL}
)

LOG = logging.getLogger(__name__)

_MAX_XID = 0x7FFFFFFF

_MONITOR_ID = 1

# The codes of three flow monitor events (ofp_flow_update_event, OpenFlow 1.4.1 section 7.3.5.17). ABBREVIATED
# reports a flow change that the daemon made itself. PAUSED means that the switch has stopped reporting flow
# changes. RESUMED means that reporting has started again.
_ABBREVIATED = 4
_PAUSED = 5
_RESUMED = 6

_MIN_UPDATE_BYTES = 8

_UPDATE = Struct(">HHB")
"""The binary format of the first three fields of a flow monitor update: length, event and table."""

_COOKIE = slice(16, 24)
"""The position of the cookie in ofp_flow_update_full (OpenFlow 1.4.1 section 7.3.5.17)."""

_FORWARDED_XID = slice(12, 16)
"""The position of the original request's xid in ofp_requestforward_header (OpenFlow 1.4.1 section 7.4.6)."""

_MULTIPART = Struct(">HH4x")


REPLY_TIMEOUT = scaled(30.0)
"""A switch counts as unreachable if it sends no reply for this many seconds."""


class Limits(NamedTuple):
    """Limits that protect the daemon from a switch that replies too slowly or sends too much.

    - `turn` is the timeout in seconds for a busy OpenFlow session to become free (-1: no limit).
    - `silence` is the timeout in seconds for the switch's next message.
    - `whole` is the timeout in seconds for a complete reply (0: no limit).
    - `octets` is the maximum size in bytes of a complete reply (0: no limit).
    """

    turn: float = -1
    silence: float = REPLY_TIMEOUT
    whole: float = 0
    octets: int = 0


class Reply(NamedTuple):
    """A message that the switch sent in reply to a request."""

    kind: int
    xid: int
    data: bytes


class Channel:
    """The OpenFlow session with one bridge.

    Only one thread at a time may send requests. A separate thread receives the switch's messages and passes
    them to the method `message`.

    Each callback receives the bridge's name first:

    - `on_drift` runs when another program changes flows, meters or groups.
    - `on_packet` receives each packet-in.
    - `on_port` runs when an existing port changes. It receives the port's name and whether the port is up.
    - `on_ports` runs when a port is added or deleted.
    """

    def __init__(
        self,
        bridge: str,
        send: Callable[[bytes | bytearray], bool],
        on_drift: Callable[[str], None],
        on_packet: Callable[[str, bytes], None] | None = None,
        on_port: Callable[[str, str, bool], None] | None = None,
        limits: Limits = Limits(),  # noqa: B008 - A Limits object is immutable.
        on_ports: Callable[[str], None] = lambda bridge: None,
    ) -> None:
        self.bridge = bridge
        self._on_ports = on_ports
        self._limits = limits
        self._received_bytes = 0
        self._send = send
        self._on_drift = on_drift
        self._on_packet = on_packet
        self._on_port = on_port
        # The IDs of the requests that add and modify the meter for packet-ins.
        self._add_meter_xid = 0
        self._modify_meter_xid = 0
        self.has_refused_meter = False
        self._next_xid = 1
        self._monitor_xid = 0
        self._is_lost = False
        self._awaited = range(0)
        # None in the queue makes the waiting request fail as if the session were lost.
        self._replies: Queue[Reply | None] = Queue()

    def monitor(self) -> None:
        """Subscribe to changes that other controllers and tools make to flows, meters and groups."""
        self._monitor_xid, forward_xid = self.reserve(2)
        self._send(
            monitor_request(self._monitor_xid, _MONITOR_ID) + forward_meter_and_group_mods(forward_xid)
        )

    def ask_for_packets(self) -> None:
        """Enable packet-ins for this session, and install the meter that limits their rate."""
        self._add_meter_xid, self._modify_meter_xid, format_xid, config_xid = self.reserve(4)
        # Adding the meter fails if it already exists, so always send a modify request as well.
        add_meter = limit(self._add_meter_xid, modify=False)
        modify_meter = limit(self._modify_meter_xid, modify=True)
        self._send(add_meter + modify_meter + set_packet_in_format(format_xid) + set_config(config_xid))

    def send_packet(self, packet_out: bytes) -> None:
        """Send a packet-out without waiting for a result. The packet is lost if the session has ended."""
        self._send(packet_out)

    def reserve(self, count: int) -> range:
        """Allocate transaction IDs (xids) for `count` requests, and discard replies to earlier requests.

        Raises Unreachable if the session has ended.
        """
        if self._next_xid + count > _MAX_XID:
            self._next_xid = 1
        xids = range(self._next_xid, self._next_xid + count)
        self._next_xid += count
        self._replies = Queue()
        self._received_bytes = 0
        self._awaited = xids
        if self._is_lost:
            raise self._session_lost_error()
        return xids

    def send(self, buffers: Iterable[bytes | bytearray]) -> None:
        """Send buffers of complete OpenFlow messages. Replies that arrive meanwhile are queued.

        Raises Unreachable if the session has ended.
        """
        for buffer in buffers:
            if not self._send(buffer):
                raise self._session_lost_error()

    def replies(self, last: int, timeout: float) -> Iterator[Reply]:
        """Yield the switch's replies, up to the final reply with the transaction ID `last`.

        Raises Unreachable if the session ends, or if no reply arrives for `timeout` seconds.
        """
        deadline = (time.monotonic() + self._limits.whole) if self._limits.whole else None
        while True:
            wait = timeout
            if deadline is not None:
                time_left = deadline - time.monotonic()
                wait = max(0.0, min(timeout, time_left))
            try:
                reply = self._replies.get(timeout=wait)
            except Empty:
                raise Unreachable(
                    f"bridge '{self.bridge}' did not reply within {counted(timeout, 'second')}",
                    "check whether ovs-vswitchd is busy or stopped",
                ) from None
            if reply is None:
                raise self._session_lost_error()
            yield reply
            if reply.xid == last and not _has_more_parts(reply):
                return

    def rest(self, seconds: float) -> None:
        """Pause between two requests. Raises Unreachable immediately if the session is lost meanwhile."""
        with contextlib.suppress(Empty):
            if seconds > 0 and self._replies.get(timeout=seconds) is None:
                raise self._session_lost_error()

    def lost(self) -> None:
        """Mark the session as lost, so that a waiting request raises Unreachable."""
        self._is_lost = True
        self._replies.put(None)

    def message(self, kind: int, xid: int, data: bytes) -> bool:
        """Handle a message from the switch. Return False if os-ken should handle the message instead."""
        if kind == MessageType.MULTIPART_REPLY and _is_flow_monitor_reply(data):
            if reports_drift(data[HEADER.size + _MULTIPART.size :]):
                self._on_drift(self.bridge)
            return True
        if kind == MessageType.ERROR and xid == self._monitor_xid:
            LOG.warning(
                (
                    "bridge '%s' refused the OpenFlow flow monitor, so the daemon is not notified when "
                    "other programs change flows"
                ),
                self.bridge,
                extra={"bridge": self.bridge},
            )
            return True
        if kind in (MessageType.PORT_STATUS, MessageType.REQUESTFORWARD) or is_packet_in(kind, data):
            self._dispatch_async(kind, data)
            return True
        if kind == MessageType.ERROR and self._handle_unawaited_error(xid):
            return True
        if xid in self._awaited:
            self._received_bytes += len(data)
            has_size_limit = self._limits.octets > 0
            if has_size_limit and self._received_bytes > self._limits.octets:  # Abort the request.
                self._awaited = range(0)
                self._replies.put(None)
            else:
                self._replies.put(Reply(kind, xid, data))
            return True
        # Discard a late reply to a request for which the caller no longer waits.
        return kind in _REPLIES and 0 < xid < self._next_xid

    def _dispatch_async(self, kind: int, data: bytes) -> None:
        """Dispatch an asynchronous message: a meter or group change, port status or packet-in."""
        if kind == MessageType.REQUESTFORWARD:
            if int.from_bytes(data[_FORWARDED_XID], "big") not in GROUP_MOD_XIDS:
                self._on_drift(self.bridge)
        elif kind == MessageType.PORT_STATUS:
            self._dispatch_port_status(data)
        elif self._on_packet is not None:
            self._on_packet(self.bridge, data)

    def _dispatch_port_status(self, data: bytes) -> None:
        if reports_blocked_port(data):
            self._on_drift(self.bridge)
        if is_port_added_or_deleted(data):
            self._on_ports(self.bridge)
        elif self._on_port is not None:
            status = parse_port_status(data)
            if status is not None:
                port_name, is_up = status
                self._on_port(self.bridge, port_name, is_up)

    def _handle_unawaited_error(self, xid: int) -> bool:
        """Handle an OpenFlow error for a request that was sent without waiting for the reply.

        This applies to packet-outs, and to the requests that set up the packet-in rate limit. Return whether
        the transaction ID `xid` belongs to one of these requests.
        """
        if xid == PACKET_OUT_XID:
            LOG.debug(
                "bridge '%s' refused to send a frame from the daemon",
                self.bridge,
                extra={"bridge": self.bridge},
            )
        elif xid == self._modify_meter_xid:
            self.has_refused_meter = True
            LOG.warning(
                (
                    "bridge '%s' refused the controller meter, so the packets that it sends to the daemon "
                    "are not rate-limited"
                ),
                self.bridge,
                extra={"bridge": self.bridge},
            )
        return xid in (PACKET_OUT_XID, self._add_meter_xid, self._modify_meter_xid)

    def _session_lost_error(self) -> Unreachable:
        return Unreachable(
            f"the OpenFlow session with bridge '{self.bridge}' was lost",
            "wait until the daemon has reconnected automatically",
        )


def _is_truncated(multipart_reply: bytes) -> bool:
    return len(multipart_reply) < HEADER.size + _MULTIPART.size


def _is_flow_monitor_reply(multipart_reply: bytes) -> bool:
    if _is_truncated(multipart_reply):
        return False
    kind, _flags = _MULTIPART.unpack_from(multipart_reply, HEADER.size)
    return bool(kind == ofp.OFPMP_FLOW_MONITOR)


def _has_more_parts(reply: Reply) -> bool:
    """Return whether more parts of a multipart reply will follow."""
    if reply.kind != MessageType.MULTIPART_REPLY or _is_truncated(reply.data):
        return False
    _kind, flags = _MULTIPART.unpack_from(reply.data, HEADER.size)
    return bool(flags & ofp.OFPMPF_REPLY_MORE)


def reports_drift(updates: bytes) -> bool:
    """Return whether OpenFlow flow monitor updates show that another program has changed flows.

    Flows from `learn` actions do not count. Return True for a malformed update, so that the daemon reads all
    flows again.
    """
    offset = 0
    while offset < len(updates):
        if len(updates) - offset < _MIN_UPDATE_BYTES:
            return True
        length, event, table = _UPDATE.unpack_from(updates, offset)
        if length < _MIN_UPDATE_BYTES or event == _RESUMED:
            return True
        if event not in {_ABBREVIATED, _PAUSED} and not _is_learned(table, updates[offset : offset + length]):
            return True
        offset += length
    return False


def _is_learned(table: int, update: bytes) -> bool:
    """Check whether a `learn` action made a flow.

    In the learned tables of third-party apps, the cookie is not checked, because it may have any value.
    """
    if table in LEARNED_IDS:
        return is_ours(int.from_bytes(update[_COOKIE], "big"))
    return is_learned_table(table)
