"""Assemble the records, and answer the questions of `drivers/app_socket.py` even while an app hangs."""

import _socket
import json
import logging
import os
import socket
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from typing import Any, NoReturn

from gevent.monkey import get_original
from os_ken.base.app_manager import AppManager, lookup_service_brick
from os_ken.controller import ofp_event

from vswitchctl.app_runner.record.exceptions import Exceptions
from vswitchctl.app_runner.record.handlers import Handlers
from vswitchctl.app_runner.record.hangs import Hangs
from vswitchctl.app_runner.record.own_lines import OwnLines
from vswitchctl.app_runner.record.packet_ins import PacketIns
from vswitchctl.app_runner.record.sent_messages import SentMessages
from vswitchctl.runtime.app_lines import LISTENER_VARIABLE, TIMEOUT, socket_name
from vswitchctl.runtime.app_record import AppState
from vswitchctl.runtime.socket_peer import peer_uid

LOG = logging.getLogger(__name__)

MAX_QUESTION_BYTES = 4096

_start_native_thread = get_original("_thread", "start_new_thread")


class Recorder:
    def __init__(self, manager: AppManager) -> None:
        """Begin to watch the apps, which must be loaded but not yet created."""
        started = time.monotonic()
        lines = OwnLines(manager.applications_cls.values())
        self._packet_ins = PacketIns(lines)
        self._manager = manager
        self._messages = SentMessages(lines)
        self._exceptions = Exceptions(lines)
        self._handlers = Handlers(self._packet_ins, self._exceptions)
        self._hangs = Hangs(self._handlers.running, lines)
        self._answers: dict[str, Callable[..., object]] = {
            "started": lambda: started,
            "flows": self._messages.list_flows,
            "rejected": self._messages.list_rejected,
            "settings": self._messages.list_settings,
            "packet-ins": self._packet_ins.list_from,
            "state": self._read_state,
            "discovers": lambda: getattr(lookup_service_brick("switches"), "link_discovery", False),
            "links": _list_links,
        }
        self._exceptions.watch_threads()
        self._handlers.install()
        _start_native_thread(self._hangs.watch, ())

    def serve(self, addresses: Iterable[str]) -> None:
        """Begin to note the messages, and answer for the bridges with these addresses."""
        self._messages.install(self._handlers.note_message)
        service = lookup_service_brick(ofp_event.NAME)
        service.register_handler(ofp_event.EventOFPPacketIn, self._handlers.note_arrival)
        for address in addresses:
            listener = _socket.socket(socket.AF_UNIX)  # gevent has replaced the class in `socket`.
            try:
                listener.bind(socket_name(address))
            except OSError as error:
                LOG.warning("warning: flows will not name the lines of these apps: %s", error)
                continue
            listener.listen()
            _start_native_thread(self._accept, (listener,))
        if descriptor := os.environ.pop(LISTENER_VARIABLE, None):
            os.set_inheritable(int(descriptor), False)
            _start_native_thread(self._accept, (_socket.socket(fileno=int(descriptor)),))

    def _accept(self, listener: Any) -> NoReturn:
        listener.settimeout(None)
        while True:
            descriptor, _ = listener._accept()
            connection: Any = _socket.socket(fileno=descriptor)
            # The one who asks reports a question that has failed.
            with closing(connection), suppress(OSError, ValueError, LookupError, TypeError):
                if peer_uid(connection) in (0, os.geteuid()):
                    connection.settimeout(TIMEOUT)
                    subject, *arguments = json.loads(connection.recv(MAX_QUESTION_BYTES))
                    answer = self._answers[subject](*arguments)
                    connection.sendall(json.dumps(answer).encode())

    def _read_state(self) -> AppState:
        hangs = self._hangs.list_all()
        has_events = any(app.events.qsize() for app in self._manager.applications.copy().values())
        is_busy = has_events or bool(self._handlers.running) or bool(hangs)
        return AppState(self._exceptions.list_all(), hangs, is_busy, self._packet_ins.read_rate())


def _list_links() -> list[tuple[int, int]]:
    """Return the datapath ID and the port at which each discovered link begins."""
    switches = lookup_service_brick("switches")
    return [(link.src.dpid, link.src.port_no) for link in list(switches.links)]
