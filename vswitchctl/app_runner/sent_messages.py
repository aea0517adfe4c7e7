"""Note which lines of the apps send each message, for the daemon and for the errors of a bridge."""

from __future__ import annotations

import json
import logging
import os
import socket
import sys
import threading
import time
from collections import defaultdict, deque
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path
from types import FrameType
from typing import Any

import gevent
import os_ken
from os_ken.base.app_manager import lookup_service_brick
from os_ken.controller import ofp_event
from os_ken.controller.controller import Datapath
from os_ken.controller.handler import CONFIG_DISPATCHER, HANDSHAKE_DISPATCHER, MAIN_DISPATCHER, set_ev_handler
from os_ken.lib import hub

from vswitchctl.runtime.app_lines import TIMEOUT, describe_lines, socket_name
from vswitchctl.runtime.socket_peer import peer_uid

LOG = logging.getLogger(__name__)

MAX_FLOWS = 50_000
MAX_RECENT = 10_000
"""An error arrives within this many messages, because the buffers of a connection hold fewer."""
MAX_FRAMES = 8
MAX_LINES = 4

_STATES = [HANDSHAKE_DISPATCHER, CONFIG_DISPATCHER, MAIN_DISPATCHER]
_OS_KEN = Path(os_ken.__file__).parent
_RUNNER = Path(__file__).parent
_THREADS = (str(Path(gevent.__file__).parent), str(_RUNNER / "green"), threading.__file__)

Stack = tuple[tuple[str, int], ...]
"""The file and the line of each call, beginning with the innermost."""


class SentMessages:
    def __init__(self) -> None:
        # For each stack, this has the time at which a datapath ID last got each flow-mod, the oldest first.
        self._flows = defaultdict[Stack, dict[tuple[int, bytes], float]](dict)
        self._flow_count = 0
        self._recent = deque[tuple[int, int, str, Stack]](maxlen=MAX_RECENT)
        self._folders = (_OS_KEN.parent, _RUNNER, Path.cwd())

    def install(self, addresses: Iterable[str]) -> None:
        """Begin to note the messages, and offer them to the daemon for the bridges with these addresses."""
        send = Datapath.send_msg

        def send_msg(bridge: Any, msg: Any, close_socket: bool = False) -> Any:
            is_queued = send(bridge, msg, close_socket)
            self.note(bridge.id, msg, _read_stack())
            return is_queued

        Datapath.send_msg = send_msg
        service = lookup_service_brick(ofp_event.NAME)
        # os-ken's own handler only writes a debug record, and in OpenFlow 1.0 fails and ends the connection.
        service.unregister_handler(ofp_event.EventOFPErrorMsg, service.error_msg_handler)
        service.register_handler(ofp_event.EventOFPErrorMsg, self._report)
        for address in addresses:
            hub.spawn(self._serve, address)

    def note(self, dpid: int, message: Any, stack: Stack) -> None:
        self._recent.append((dpid, message.xid, type(message).__name__, stack))
        message = getattr(message, "message", message)  # A bundle wraps its messages.
        if not isinstance(message, message.datapath.ofproto_parser.OFPFlowMod):
            return
        # Without its transaction ID, a repeated message needs no further memory.
        key = dpid, bytes(message.buf[:4] + bytes(4) + message.buf[8:])
        if self._flows[stack].pop(key, None) is None:
            self._flow_count += 1
        self._flows[stack][key] = time.monotonic()
        if self._flow_count > MAX_FLOWS:
            self._forget_some()

    def _forget_some(self) -> None:
        """Forget the oldest flows of the busiest line, so that learned flows do not displace the others."""
        busiest = max(self._flows.values(), key=len)
        for key in list(islice(busiest, len(busiest) // 10 + 1)):
            del busiest[key]
            self._flow_count -= 1

    def list_flows(self, dpid: int) -> list[tuple[float, str, list[str]]]:
        """Return the time, the hexadecimal bytes and the lines of each flow-mod for a bridge."""
        flows = []
        for stack, times in self._flows.items():
            lines = self._select_lines(stack)
            flows += [(sent, data.hex(), lines) for (bridge, data), sent in times.items() if bridge == dpid]
        return flows

    def _select_lines(self, stack: Stack) -> list[str]:
        """Return the lines of the apps, or else the line of the library that has acted on its own."""
        own = [(file, line) for file, line in stack if not file.startswith((f"{_OS_KEN}/", *_THREADS))]
        return [f"{self._shorten(Path(file))}:{line}" for file, line in own[:MAX_LINES] or stack[:1]]

    def _shorten(self, file: Path) -> Path:
        return next((file.relative_to(one) for one in self._folders if file.is_relative_to(one)), file)

    @set_ev_handler(ofp_event.EventOFPErrorMsg, _STATES)  # type: ignore[untyped-decorator]
    def _report(self, event: Any) -> None:
        error = event.msg
        bridge = error.datapath
        request = "a message"
        for dpid, xid, kind, stack in reversed(self._recent):
            if xid == error.xid and dpid == bridge.id:
                request = f"{kind} ({describe_lines(self._select_lines(stack))})"
                break
        reason = _describe_error(error)
        LOG.error("error: the bridge with datapath ID %s rejected %s: %s", bridge.id, request, reason)

    def _serve(self, address: str) -> None:
        listener = socket.socket(socket.AF_UNIX)
        try:
            listener.bind(socket_name(address))
        except OSError as error:
            LOG.warning("warning: flows will not name the lines of these apps: %s", error)
            return
        listener.listen()
        while True:
            connection, _ = listener.accept()
            with connection, suppress(OSError):  # The daemon reports a request that has failed.
                if peer_uid(connection) in (0, os.geteuid()):
                    connection.settimeout(TIMEOUT)
                    dpid = int.from_bytes(connection.recv(8))
                    connection.sendall(json.dumps(self.list_flows(dpid)).encode())


def _read_stack() -> Stack:
    """Return the callers of `send_msg`. The module `traceback` would take longer than a packet-in."""
    calls: list[tuple[str, int]] = []
    frame: FrameType | None = sys._getframe(2)
    while frame is not None and len(calls) < MAX_FRAMES:
        calls.append((frame.f_code.co_filename, frame.f_lineno))
        frame = frame.f_back
    return tuple(calls)


def _describe_error(error: Any) -> str:
    if error.code is None:
        return f"error {error.exp_type} of the extension {error.experimenter:#x}"
    ofp = error.datapath.ofproto
    return f"{ofp.ofp_error_type_to_str(error.type)}, {ofp.ofp_error_code_to_str(error.type, error.code)}"
