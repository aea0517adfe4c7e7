"""Note which lines of the apps send each message, and which messages a bridge rejects."""

import logging
import sys
import time
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import islice
from struct import Struct
from typing import Any

from os_ken.base.app_manager import lookup_service_brick
from os_ken.controller import ofp_event
from os_ken.controller.controller import Datapath
from os_ken.controller.handler import CONFIG_DISPATCHER, HANDSHAKE_DISPATCHER, MAIN_DISPATCHER, set_ev_handler
from os_ken.ofproto import ofproto_v1_0 as ofp10

from vswitchctl.app_runner.record.newest import Newest
from vswitchctl.app_runner.record.own_lines import OwnLines, Stack, read_stack
from vswitchctl.runtime.app_lines import describe_lines
from vswitchctl.runtime.app_record import Message, NotedFlow, Setting

LOG = logging.getLogger(__name__)

MAX_FLOWS = 50_000
MAX_RECENT = 10_000
"""An error arrives within this many messages, because the buffers of a connection hold fewer."""
MAX_REJECTED = 256
MAX_SETTINGS = 10_000
MAX_CHANGES = 8
MAX_FRAMES = 8
MAX_BYTES = 1024

_STATES = [HANDSHAKE_DISPATCHER, CONFIG_DISPATCHER, MAIN_DISPATCHER]
_SETTINGS = {
    "OFPGroupMod": ("group", "group_id"),
    "OFPMeterMod": ("meter", "meter_id"),
    "OFPPortMod": ("port", "port_no"),
}
_COMMAND_AND_PRIORITY = Struct(">25xB4xH")
"""A flow-mod has its command behind the header (8 bytes), the cookie with its mask (16) and the table (1).

Two timeouts (4) lie between the command and the priority (OpenFlow 1.3.5 section 7.3.4.2).
"""
_COMMAND_AND_PRIORITY_10 = Struct(">56xH4xH")
"""In OpenFlow 1.0.0 (section 5.3.3), it follows the header (8), the match (40) and the cookie (8)."""
_BLOCKING_FLAGS = ("PORT_DOWN", "NO_RECV", "NO_FLOOD", "NO_FWD", "NO_PACKET_IN")


@dataclass(slots=True)
class Sent:
    dpid: int
    xid: int
    kind: str
    data: bytes
    stack: Stack
    error: str = ""

    def report(self, lines: OwnLines) -> Message:
        return Message(self.dpid, self.kind, self.data.hex(), lines.select(self.stack), self.error)


class SentMessages:
    """The methods that list something run in another thread, so they iterate over copies."""

    def __init__(self, lines: OwnLines) -> None:
        self._lines = lines
        # For each stack, this has the time at which a datapath ID last got each flow-mod, the oldest first.
        self._flows = defaultdict[Stack, dict[tuple[int, bytes], float]](dict)
        self._flow_count = 0
        self._recent = deque[Sent](maxlen=MAX_RECENT)
        self._rejected = Newest[tuple[int, bytes], Sent](MAX_REJECTED)
        self._settings = Newest[tuple[int, str, int], list[tuple[Sent, tuple[str, ...]]]](MAX_SETTINGS)

    def install(self, on_sent: Callable[[Sent], None]) -> None:
        send = Datapath.send_msg

        def send_msg(bridge: Any, msg: Any, close_socket: bool = False) -> Any:
            is_queued = send(bridge, msg, close_socket)
            stack = read_stack(sys._getframe(1), MAX_FRAMES)
            on_sent(self.note(bridge.id, msg, stack))
            return is_queued

        Datapath.send_msg = send_msg
        service = lookup_service_brick(ofp_event.NAME)
        # os-ken's own handler only writes a debug record, and in OpenFlow 1.0 fails and ends the connection.
        service.unregister_handler(ofp_event.EventOFPErrorMsg, service.error_msg_handler)
        service.register_handler(ofp_event.EventOFPErrorMsg, self._report)

    def note(self, dpid: int, message: Any, stack: Stack) -> Sent:
        xid = message.xid
        message = getattr(message, "message", message)  # A bundle wraps its messages.
        # Without its transaction ID, in the bytes 4 to 7, a repeated message needs no further memory.
        data = bytes(message.buf)
        data = data[:4] + b"\0\0\0\0" + data[8:]
        sent = Sent(dpid, xid, type(message).__name__, data[:MAX_BYTES], stack)
        self._recent.append(sent)
        self._rejected.pop((dpid, sent.data), None)
        if isinstance(message, message.datapath.ofproto_parser.OFPFlowMod):
            self._note_flow((dpid, data), stack)
        elif sent.kind in _SETTINGS:
            self._note_setting(sent, message)
        return sent

    def _note_flow(self, key: tuple[int, bytes], stack: Stack) -> None:
        times = self._flows[stack]
        if times.pop(key, None) is None:
            self._flow_count += 1
        times[key] = time.monotonic()
        if self._flow_count > MAX_FLOWS:
            self._forget_some()

    def _forget_some(self) -> None:
        """Forget the oldest flows of the busiest line, so that learned flows do not displace the others."""
        busiest = max(self._flows.values(), key=len)
        for key in list(islice(busiest, len(busiest) // 10 + 1)):
            del busiest[key]
            self._flow_count -= 1

    def _note_setting(self, sent: Sent, message: Any) -> None:
        kind, attribute = _SETTINGS[sent.kind]
        key = sent.dpid, kind, int(getattr(message, attribute))
        changes = [change for change in self._settings.get(key, ()) if not change[0].error]
        if len(changes) == MAX_CHANGES:
            del changes[1]  # The first one stays, because the bridge may yet reject all the others.
        self._settings.put(key, [*changes, (sent, _read_limits(kind, message))])

    def list_flows(
        self, dpid: int, priority: int | None = None, values: Sequence[str] = ()
    ) -> list[NotedFlow]:
        """Return a bridge's flow-mods, or those that may concern a priority and these hexadecimal values."""
        parts = [bytes.fromhex(value) for value in values]
        flows = []
        for stack, times in self._flows.copy().items():
            lines = self._lines.select(stack)
            for (bridge, data), sent_at in times.copy().items():
                if bridge == dpid and (priority is None or _may_concern(data, priority, parts)):
                    flows.append((sent_at, data.hex(), lines))
        return flows

    def list_rejected(self, dpid: int) -> list[Message]:
        return [sent.report(self._lines) for sent in self._rejected.copy().values() if sent.dpid == dpid]

    def list_settings(self, dpid: int) -> list[Setting]:
        settings = {}
        for (bridge, kind, number), changes in self._settings.copy().items():
            for sent, limits in changes:
                if bridge == dpid and not sent.error:
                    settings[kind, number] = Setting(kind, number, limits, self._lines.select(sent.stack))
        return list(settings.values())

    @set_ev_handler(ofp_event.EventOFPErrorMsg, _STATES)  # type: ignore[untyped-decorator]
    def _report(self, event: Any) -> None:
        error = event.msg
        bridge = error.datapath
        reason = _describe_error(error)
        request = "a message"
        for sent in reversed(self._recent):
            if sent.xid == error.xid and sent.dpid == bridge.id:
                request = f"{sent.kind} ({describe_lines(self._lines.select(sent.stack))})"
                sent.error = reason
                if sent.kind == "OFPFlowMod" or sent.kind in _SETTINGS:
                    self._rejected.put((sent.dpid, sent.data), sent)
                break
        LOG.error("error: the bridge with datapath ID %s rejected %s: %s", bridge.id, request, reason)


def _may_concern(flow_mod: bytes, priority: int, parts: list[bytes]) -> bool:
    layout = _COMMAND_AND_PRIORITY_10 if flow_mod[0] == ofp10.OFP_VERSION else _COMMAND_AND_PRIORITY
    command, sent_priority = layout.unpack_from(flow_mod)
    if command == ofp10.OFPFC_MODIFY:  # It changes all flows within its match.
        return True
    # An exact match of OpenFlow 1.0 gets the highest priority.
    return priority in (sent_priority, 0xFFFF) and all(part in flow_mod for part in parts)


def _read_limits(kind: str, message: Any) -> tuple[str, ...]:
    ofp = message.datapath.ofproto
    if kind == "port":
        config = message.config & message.mask
        return tuple(flag for flag in _BLOCKING_FLAGS if config & getattr(ofp, f"OFPPC_{flag}", 0))
    if kind == "meter":
        unit = "packets/s" if message.flags & ofp.OFPMF_PKTPS else "kbit/s"
        return tuple(f"{band.rate} {unit}" for band in message.bands if band.type == ofp.OFPMBT_DROP)
    return ()


def _describe_error(error: Any) -> str:
    if error.code is None:
        return f"error {error.exp_type} of the extension {error.experimenter:#x}"
    ofp = error.datapath.ofproto
    return f"{ofp.ofp_error_type_to_str(error.type)}, {ofp.ofp_error_code_to_str(error.type, error.code)}"
