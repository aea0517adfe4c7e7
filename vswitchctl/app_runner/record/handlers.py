"""Call the handlers of the apps, and note how each call ends."""

import sys
import time
from dataclasses import dataclass
from types import FrameType
from typing import Any

from gevent import GreenletExit, getcurrent
from os_ken.base import app_manager
from os_ken.controller import ofp_event
from os_ken.controller.handler import MAIN_DISPATCHER, set_ev_handler

from vswitchctl.app_runner.record.exceptions import Exceptions
from vswitchctl.app_runner.record.own_lines import Stack, read_stack
from vswitchctl.app_runner.record.packet_ins import Outcome, PacketIns
from vswitchctl.app_runner.record.sent_messages import Sent

_FAILURE = (
    "%s: Exception occurred during handler processing. "
    "Backtrace from offending handler [%s] servicing event [%s] follows."
)
"""This is the message of Ryu and os-ken, for which scripts search their logs."""


@dataclass(slots=True)
class Call:
    began: float
    outcome: Outcome | None
    frame: FrameType | None = None


class Handlers:
    def __init__(self, packet_ins: PacketIns, exceptions: Exceptions) -> None:
        self._packet_ins = packet_ins
        self._exceptions = exceptions
        self.running: dict[Any, Call] = {}
        """The current call of each green thread."""

    def install(self) -> None:
        """Replace the event loop of the apps, which must not have started yet."""

        def handle_events(app: Any) -> None:
            while app.is_active or not app.events.empty():
                event, state = app.events.get()
                app._events_sem.release()
                for handler in app.get_handlers(event, state):
                    self._call(app, handler, event)

        app_manager.OSKenApp._event_loop = handle_events
        ofp_event.EventOFPPacketIn.msg = property(self._get_message, _set_message)

    def _call(self, app: Any, handler: Any, event: Any) -> None:
        # A library such as stplib passes a packet-in on in an event of its own.
        message = getattr(event, "msg", None)
        is_packet_in = type(message).__name__ == "OFPPacketIn" and getattr(message, "buf", None)
        outcome = self._packet_ins.outcome_of(message) if is_packet_in else None
        thread = getcurrent()
        call = self.running[thread] = Call(time.monotonic(), outcome)
        try:
            handler(event)
        except GreenletExit:
            raise
        except BaseException as error:  # noqa: BLE001 As under Ryu, the app goes on with its next event.
            noted = self._exceptions.note(error)
            if outcome is not None:
                outcome.exception = noted
            app_manager.LOG.exception(_FAILURE, app.name, handler.__name__, type(event).__name__)
            if isinstance(error, KeyboardInterrupt):  # The waiting events would probably hang too.
                raise GreenletExit from None
        else:
            if outcome is not None:
                outcome.returns += read_stack(call.frame, 1) or _locate(handler)
        finally:
            call.frame = None  # It refers to this function's frame, which would make a cycle.
            del self.running[thread]

    def _get_message(self, event: Any) -> Any:
        """Keep the frame that first reads `event.msg`, because it later shows where the handler has returned.

        A trace function would slow every line down, and displace a debugger.
        """
        call = self.running.get(getcurrent())
        if call is not None and call.frame is None:
            call.frame = sys._getframe(1)
        return vars(event)["msg"]

    def note_message(self, sent: Sent) -> None:
        call = self.running.get(getcurrent())
        if call is not None and call.outcome is not None:
            self._packet_ins.add_message(call.outcome, sent)

    @set_ev_handler(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def note_arrival(self, event: Any) -> None:
        """Record even a packet-in that no handler takes."""
        self._packet_ins.outcome_of(event.msg)


def _set_message(event: Any, message: Any) -> None:
    vars(event)["msg"] = message


def _locate(handler: Any) -> Stack:
    code = getattr(handler, "__code__", None)
    return ((code.co_filename, code.co_firstlineno),) if code else ()
