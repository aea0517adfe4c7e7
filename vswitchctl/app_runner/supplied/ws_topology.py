"""`ryu.app.ws_topology`, which reports each change of the discovered topology as a call of JSON-RPC.

Unlike Ryu, it waits for no reply, because Ryu's own viewer never answers the call about a host.
"""

from itertools import count
from typing import Any, ClassVar

from os_ken.base.app_manager import OSKenApp
from os_ken.controller.handler import set_ev_cls
from os_ken.topology import event, switches

from vswitchctl.app_runner.green.websockets import WebSocket
from vswitchctl.app_runner.supplied import json_rpc
from vswitchctl.app_runner.supplied.wsgi import ControllerBase, WebSocketManager, WSGIApplication, websocket

_CHANGES = {
    event.EventSwitchEnter: ("switch", "enter"),
    event.EventSwitchLeave: ("switch", "leave"),
    event.EventLinkAdd: ("link", "add"),
    event.EventLinkDelete: ("link", "delete"),
    event.EventHostAdd: ("host", "add"),
}


class WebSocketTopology(OSKenApp):  # type: ignore[misc]
    _CONTEXTS: ClassVar = {"wsgi": WSGIApplication, "switches": switches.Switches}

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._viewers = WebSocketManager()
        self._numbers = count(1)
        kwargs["wsgi"].register(WebSocketTopologyController, self._viewers)

    @set_ev_cls(list(_CHANGES))  # type: ignore[untyped-decorator]
    def _report(self, change: Any) -> None:
        noun, verb = _CHANGES[type(change)]
        subject = getattr(change, noun).to_dict()
        call = json_rpc.encode(id=next(self._numbers), method=f"event_{noun}_{verb}", params=[subject])
        self._viewers.broadcast(call)


class WebSocketTopologyController(ControllerBase):
    @websocket("topology", "/v1.0/topology/ws")
    def follow(self, connection: WebSocket) -> None:
        with self.data.including(connection):
            while connection.wait() is not None:
                pass
