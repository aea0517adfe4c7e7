"""Tell the Python client when the apps have started, and when each bridge has their first flows."""

import os
from contextlib import suppress
from typing import Any

import gevent
from os_ken.base.app_manager import AppManager, OSKenApp
from os_ken.controller import ofp_event
from os_ken.controller.handler import MAIN_DISPATCHER, set_ev_cls
from os_ken.lib import hub

from vswitchctl.app_runner.child import READY_VARIABLE, STARTED


def report_if_asked(manager: AppManager) -> None:
    if descriptor := os.environ.pop(READY_VARIABLE, ""):
        manager.instantiate(ReadinessReporter, int(descriptor)).start()


class ReadinessReporter(OSKenApp):  # type: ignore[misc]
    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self._descriptor = descriptor
        self._barriers: dict[int, int] = {}
        self._report(STARTED)

    @set_ev_cls(ofp_event.EventOFPStateChange, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def connected(self, event: Any) -> None:
        with hub.Timeout(5, False):  # The apps handle the connection first, but may never rest.
            gevent.idle()
        bridge = event.datapath
        barrier = bridge.ofproto_parser.OFPBarrierRequest(bridge)
        bridge.send_msg(barrier)
        self._barriers[bridge.id] = barrier.xid

    @set_ev_cls(ofp_event.EventOFPBarrierReply, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def confirmed(self, event: Any) -> None:
        dpid = event.msg.datapath.id
        if self._barriers.get(dpid) == event.msg.xid:
            self._report(f"{dpid:016x}")

    def _report(self, line: str) -> None:
        with suppress(ConnectionError):  # The client no longer waits.
            os.write(self._descriptor, f"{line}\n".encode())
